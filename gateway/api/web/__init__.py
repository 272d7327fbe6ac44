"""The HTTP and WebSocket servers.

Start with `web_server`.
"""
