"""Routes documents and sends them.

Start with `router`.
"""
