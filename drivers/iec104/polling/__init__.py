"""The controlling station, which reads devices and sends commands.

Start with `driver`.
"""
