"""Patterns, and indexes that find names by them.

Start with `pattern`.
"""
