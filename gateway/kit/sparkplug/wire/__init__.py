"""Sparkplug B payloads, topics and the edge node's state machine, without I/O.

Start with `node`.
"""
