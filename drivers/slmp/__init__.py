"""A driver for Mitsubishi MELSEC controllers, over SLMP. It uses only `gateway.kit.driver`.

Start with `driver`.
"""
