"""Writable tags without a device, whose values the gateway stores.

Start with `driver`.
"""
