"""Turns values into topics and payloads, and payloads into commands. Pure.

Start with `translator`; `expression` evaluates expressions.
"""
