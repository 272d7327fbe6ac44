"""The MQTT uplink: values, documents and commands over MQTT 3.1.1 and 5.

Start with `plugin`, then `uplink`.
"""
