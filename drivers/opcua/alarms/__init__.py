"""The gateway's alarms as OPC UA conditions (Part 9), with their events, nodes and methods.

Start with `conditions`.
"""
