"""The IEC 104 commands for commissioning: probe, file transfer and simulate.

Start with `commands`.
"""
