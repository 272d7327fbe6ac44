"""The web console: a separate process that sends requests to the gateway over a local socket.

Start with `app`; `page` declares pages and panels.
"""
