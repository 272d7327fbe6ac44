"""The server's events about devices, commands and the configuration (Parts 3 and 5).

Start with `event_hub`.
"""
