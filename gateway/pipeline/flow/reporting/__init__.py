"""Decides which values are reported.

Start with `report`.
"""
