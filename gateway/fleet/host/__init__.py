"""The installed release, and the gateway that runs it.

Start with `record`.
"""
