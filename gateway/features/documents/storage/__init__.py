"""Stores documents and their queues.

Start with `store`.
"""
