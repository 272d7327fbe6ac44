"""`gateway explain` and `gateway what-if`: each step from a device's bytes to a message.

Start with `feature`, then `service`.
"""
