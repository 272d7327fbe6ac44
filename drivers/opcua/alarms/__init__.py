"""The gateway's alarms as OPC UA conditions (Part 9): events, nodes and methods.

Start with `conditions`.
"""
