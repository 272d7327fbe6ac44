"""The commands that check a configuration.

Start with `check`.
"""
