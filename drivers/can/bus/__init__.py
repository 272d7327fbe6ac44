"""Access to a CAN bus: SocketCAN, python-can adapters and UDP multicast.

Start with `interface`. `opening` chooses the implementation.
"""
