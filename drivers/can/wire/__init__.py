"""CAN, CANopen and J1939 frames and state machines, without I/O.

Start with `frame`.
"""
