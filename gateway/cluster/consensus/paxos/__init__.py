"""Multi-Paxos, without I/O.

Start with `multi`.
"""
