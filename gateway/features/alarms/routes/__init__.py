"""The API of alarms.

Start with `api`.
"""
