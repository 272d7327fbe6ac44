"""Reads the data types that a server defines.

Start with `custom_types`.
"""
