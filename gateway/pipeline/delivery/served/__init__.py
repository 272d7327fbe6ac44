"""Keeps the meaning of served addresses, and of the events that wait for them, across changes.

Start with `addresses`, which compares each configuration with the `stored_tables`. `earlier_events` sends a
waiting event to the address that it had, as `event_routes` decides, or else to `set_aside`.
"""
