"""The S7 commands for commissioning.

Start with `commands`.
"""
