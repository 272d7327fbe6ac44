"""The replicated key-value store.

Start with `store`.
"""
