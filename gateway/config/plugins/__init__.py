"""Finds the installed features and packages.

Start with `features`.
"""
