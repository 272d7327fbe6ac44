"""The HL7 commands for commissioning: probe and simulate.

Start with `commands`.
"""
