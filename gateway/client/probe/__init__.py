"""What the drivers' `gateway probe` commands share.

Start with `links`.
"""
