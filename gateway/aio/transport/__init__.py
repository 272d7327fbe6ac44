"""Moves bytes over TCP, UDP and serial ports.

Start with `pump`.
"""
