"""The server's historical access, backed by the gateway's historian (Parts 11 and 13).

Start with `history_reading`.
"""
