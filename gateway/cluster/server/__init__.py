"""Runs one member of the cluster.

Start with `member`.
"""
