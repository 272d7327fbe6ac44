"""Delays and rates.

Start with `backoff`.
"""
