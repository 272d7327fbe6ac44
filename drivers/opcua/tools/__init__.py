"""The OPC UA commands for commissioning, and the generators of the node and type tables.

Start with `commands`.
"""
