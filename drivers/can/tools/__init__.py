"""The CAN commands for commissioning: probe, sniff, record, replay, import and simulate.

Start with `commands`.
"""
