"""SLMP without I/O, as in the SLMP Reference Manual (SH-080956). A device is a kind of memory here.

Start with `frames`.
"""
