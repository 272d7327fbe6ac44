"""Admits and excludes members.

Start with `admission`.
"""
