"""Accepts connections and datagrams.

Start with `listener`.
"""
