"""The OPC UA binary encoding and secure conversation (Part 6), without I/O.

Start with `binary`, then `conversation`.
"""
