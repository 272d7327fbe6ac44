"""The MQTT client protocol, without I/O.

Start with `session`.
"""
