"""The CAN driver: plain signals, J1939 and CANopen on one bus.

Start with `plugin`. `assemble` compiles a link, and `driver` runs it.
"""
