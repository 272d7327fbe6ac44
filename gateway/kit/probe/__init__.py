"""Shared code for the drivers' `gateway probe` commands.

Start with `links`.
"""
