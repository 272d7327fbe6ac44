"""Signals in CAN frames: decoding, encoding, and the protocol for raw CAN messages.

Start with `protocol`, then `decoding`.
"""
