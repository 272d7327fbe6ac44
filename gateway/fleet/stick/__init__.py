"""Carries updates and reports on a USB stick, for gateways without a network.

Start reading at `exporting`, then `importing`.
"""
