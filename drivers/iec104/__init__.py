"""The IEC 60870-5-104 driver: controlling and controlled station.

Start with `plugin`; `polling.driver` is the client and `serving.server` the server.
"""
