"""Translates documents.

Start with `document`.
"""
