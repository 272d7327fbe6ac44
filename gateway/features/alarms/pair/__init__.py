"""Shares the alarms between the gateways of a redundant pair.

Start with `sharing`.
"""
