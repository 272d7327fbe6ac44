"""Runs the test cases of device maps, document maps and sites.

Start with `device_cases`.
"""
