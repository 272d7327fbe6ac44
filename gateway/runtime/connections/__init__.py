"""Runs links, servers and uplinks.

Start with `links`.
"""
