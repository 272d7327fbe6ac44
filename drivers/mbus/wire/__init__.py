"""M-Bus without I/O: frames, telegrams, and the codes of their records.

Start with `telegram.py`.
"""
