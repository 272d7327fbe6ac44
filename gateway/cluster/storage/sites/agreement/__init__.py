"""Writes that apply at all sites or at none, and the choice of a leading site.

Start with `agreement`.
"""
