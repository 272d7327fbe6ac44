"""Signals in CAN frames: decoding, encoding, and the protocol of plain messages.

Start with `protocol`, then `decoding`.
"""
