"""Edge Gateway: field protocols to MQTT and back.

Start with `gateway.runtime.runtime` for the running process and `gateway.core.feature` for the plug-in
contract.
"""
