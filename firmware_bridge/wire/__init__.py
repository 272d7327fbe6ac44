"""SMP messages and their serial framing, without I/O.

Start with `session`.
"""
