"""Answers queries of the history.

Start with `historian`.
"""
