"""Simulated Modbus devices, with injected faults.

Start with `serve`.
"""
