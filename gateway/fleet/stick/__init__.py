"""Carries updates and reports on a USB stick, for gateways without a network.

Start with `exporting`, then `importing`.
"""
