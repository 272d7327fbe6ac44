"""Alarms about the gateway and its connections.

Start with `system_alarms`.
"""
