"""Finds the register ranges that a device serves, for `gateway scan`.

Start with `survey`.
"""
