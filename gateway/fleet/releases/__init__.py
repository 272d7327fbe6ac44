"""Releases of the gateway itself: how they are built, installed and started.

Start with `releases`; `launcher` chooses the one that starts.
"""
