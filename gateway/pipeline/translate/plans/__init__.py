"""Builds the messages of a rule, for each format.

Start with `plan`.
"""
