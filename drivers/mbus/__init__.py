"""Wired M-Bus (EN 13757-2 and -3): reads heat, water, gas and electricity meters.

Start with `driver.py`. It imports nothing from the gateway but `gateway.kit.driver`.
"""
