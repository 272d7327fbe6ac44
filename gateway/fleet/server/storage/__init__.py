"""Stores the records of the fleet.

Start with `records`.
"""
