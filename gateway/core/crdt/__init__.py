"""Replicated values, and the resolution of their conflicts.

Start with `replica`.
"""
