"""The CAN driver: plain signals, J1939 and CANopen on one bus.

Start reading at `plugin`. `assemble` compiles a link, and `driver` runs it.
"""
