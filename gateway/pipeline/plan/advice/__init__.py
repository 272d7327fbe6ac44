"""Warns of configurations that are valid but probably unintended.

Start with `dead_ends`.
"""
