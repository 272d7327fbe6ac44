"""Subscriptions and monitored items (Part 4, 5.13 and 5.14). The caller passes in the current time.

Start with `subscription`.
"""
