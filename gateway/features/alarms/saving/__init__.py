"""Keeps the alarms and their history across restarts and reloads.

Start with `saver`.
"""
