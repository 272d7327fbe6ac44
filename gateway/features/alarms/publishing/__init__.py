"""Publishes the changes and the list of alarms to uplinks.

Start with `receivers`.
"""
