"""Converts between a device's values and a tag's.

Start with `conversion`.
"""
