"""The DNP3 commands for commissioning: probe and simulate.

Start with `commands`.
"""
