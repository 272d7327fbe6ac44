"""Compiles calculated tags and windows.

Start with `virtual`.
"""
