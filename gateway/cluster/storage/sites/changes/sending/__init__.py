"""Sends changes to another site.

Start with `sender`.
"""
