"""Bridges, which write the values of one tag to a tag of another device.

Start with `bridges`.
"""
