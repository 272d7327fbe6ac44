"""The server's historical access, from the gateway's historian (Parts 11 and 13).

Start with `history_reading`.
"""
