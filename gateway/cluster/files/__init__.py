"""Stores and exchanges the content of files.

Start with `contents`.
"""
