"""The frames and the session between two sites, without I/O.

Start with `line_session`.
"""
