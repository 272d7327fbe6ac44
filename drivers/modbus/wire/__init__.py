"""Modbus without I/O: PDUs, the TCP, RTU and ASCII framings, and client and server sessions.

Start with `pdu`, then `client`.
"""
