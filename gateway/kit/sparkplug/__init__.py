"""The Sparkplug B protocol code that the uplink and the driver share.

Start with `wire.payload`.
"""
