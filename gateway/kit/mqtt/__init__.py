"""The MQTT client that uplinks and drivers share.

Start with `wire.session` for the protocol, or `subscriber` for a driver that reads from a broker.
"""
