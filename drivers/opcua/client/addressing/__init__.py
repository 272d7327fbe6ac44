"""Addresses of values in a server, and the nodes that they resolve to.

Start with `address`, then `nodes`.
"""
