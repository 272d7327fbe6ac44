"""Subscriptions and monitored items (Part 4, 5.13 and 5.14), with the time as an argument.

Start with `subscription`.
"""
