"""DNP3 (IEEE 1815) without I/O: link, transport and application layers, and secure authentication.

Start with `channel`, then `master` or `outstation`.
"""
