"""Raft, Multi-Paxos, Zab and PBFT as pure state machines behind one interface.

Start with `strategy`, the interface.
"""
