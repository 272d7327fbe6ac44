"""Compact representations of the tags of devices.

Start with `tag_spec`.
"""
