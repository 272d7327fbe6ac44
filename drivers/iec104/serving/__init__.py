"""The server, which offers tags to other systems.

Start with `server`.
"""
