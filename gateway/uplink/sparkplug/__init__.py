"""The Sparkplug B uplink: the gateway as an edge node.

Start with `plugin`, then `uplink`.
"""
