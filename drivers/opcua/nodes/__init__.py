"""The server's address space: the standard nodes and a node for each exposed point.

Start with `address_space`.
"""
