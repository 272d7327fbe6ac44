"""Delivers the journal to uplinks and servers: rules, budgets and rejected messages.

Start with `deliveries`.
"""
