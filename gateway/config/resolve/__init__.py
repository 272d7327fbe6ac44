"""Resolves the references between sections into a site.

Start with `devices`.
"""
