"""Reads device maps, document maps and their test cases.

Start with `maps`.
"""
