"""Compiles and inverts expressions.

Start with `expression`.
"""
