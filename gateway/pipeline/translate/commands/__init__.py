"""Parses commands in messages.

Start with `command`.
"""
