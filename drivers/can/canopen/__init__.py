"""CANopen on a CAN bus: nodes, PDOs, SDO polling, emergencies and EDS files.

Start with `protocol`. `node` holds the state of one node.
"""
