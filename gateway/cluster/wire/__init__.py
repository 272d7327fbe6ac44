"""The frames between members and clients, and the operations in the log, without I/O.

Start with `frames`, then `commands`.
"""
