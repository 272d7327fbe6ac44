"""The Modbus driver: client and server over TCP, UDP, RTU and ASCII.

Start with `plugin`; `planner` groups tags into requests, and `polling.driver` polls them.
"""
