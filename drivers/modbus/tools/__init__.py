"""The Modbus commands for commissioning: probe, scan, import and simulate.

Start with `commands`.
"""
