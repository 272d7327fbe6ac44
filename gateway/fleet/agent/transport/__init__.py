"""HTTP requests to the fleet server.

Start with `web`.
"""
