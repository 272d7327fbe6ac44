"""Adapts each consensus algorithm to a cluster member.

Start with `raft`.
"""
