"""Durable files: logs with group commit, atomic replacement, small databases and the state directory.

Start with `filesystem`, which tests can make fail, then `log`.
"""
