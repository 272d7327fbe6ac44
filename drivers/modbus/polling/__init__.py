"""The client, which reads devices and sends commands.

Start with `driver`.
"""
