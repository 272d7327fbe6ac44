"""Practical Byzantine Fault Tolerance, without I/O.

Start with `pbft`.
"""
