"""The OPC UA driver. This package is the server, and `client` reads other servers.

Start with `plugin`, then `server`.
"""
