"""Access to a CAN bus: SocketCAN, python-can adapters and UDP multicast.

Start reading at `interface`. `opening` chooses the implementation.
"""
