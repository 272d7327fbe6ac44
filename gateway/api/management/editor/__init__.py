"""Routes that edit the configuration.

Start with `configuration`.
"""
