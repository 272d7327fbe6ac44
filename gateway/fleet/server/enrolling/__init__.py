"""Admits gateways to the fleet.

Start with `enrolments`.
"""
