"""Policies that decide where copies are kept and when they are sent. Pure.

Start with `decision`, then `rules`.
"""
