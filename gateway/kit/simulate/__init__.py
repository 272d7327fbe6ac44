"""Shared code for the drivers' `gateway simulate` commands.

Start with `command`.
"""
