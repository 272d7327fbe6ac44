"""Readers for recorded CAN traffic: candump, ASC, BLF and TRC.

Start with `open`, which recognises the format.
"""
