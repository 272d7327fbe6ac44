"""Raft, without I/O.

Start with `raft`.
"""
