"""Describes what a change of the configuration affects.

Start with `change_plan`.
"""
