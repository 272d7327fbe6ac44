"""The IEC 60870-5-104 driver: controlling and controlled station.

Start with `plugin`; `driver` is the client and `server` the server.
"""
