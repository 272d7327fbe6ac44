"""Finds the variables of a server.

Start with `tag_finder`.
"""
