"""Converts between raw and engineering values, for readings and for commands.

Start with `expressions`.
"""
