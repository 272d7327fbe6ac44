"""Backup, restore and factory reset.

Start with `feature`, then `save` and `restore`.
"""
