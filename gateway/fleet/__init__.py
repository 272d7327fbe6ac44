"""Signed updates for many gateways: configurations, maps, firmware, drivers and releases."""
