"""The J1939 protocols, without I/O: address claim, transport and trouble codes.

Start with `identifier`, then `transport`.
"""
