"""J1939 on a CAN bus: messages by PGN, devices by address or NAME, trouble codes and commands.

Start with `protocol`.
"""
