"""The ZooKeeper Atomic Broadcast protocol, without I/O.

Start with `zab`.
"""
