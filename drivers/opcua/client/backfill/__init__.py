"""Reads the values that were missed during an outage.

Start with `gap`.
"""
