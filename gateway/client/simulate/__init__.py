"""What the drivers' `gateway simulate` commands share.

Start with `command`.
"""
