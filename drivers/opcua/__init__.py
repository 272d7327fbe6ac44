"""The OPC UA driver. This package implements the server; the `client` subpackage reads from other servers.

Start with `plugin`, then `server`.
"""
