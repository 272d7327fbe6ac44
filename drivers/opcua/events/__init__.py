"""The server's events about devices, commands and the configuration (Parts 3 and 5).

Start reading at `event_hub`.
"""
