"""Adds the devices and tags that drivers discover.

Start with `discovered_tags`.
"""
