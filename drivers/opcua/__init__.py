"""The OPC UA driver. This package implements the server; the `client` subpackage reads from other servers.

Start reading at `plugin`, then `server`.
"""
