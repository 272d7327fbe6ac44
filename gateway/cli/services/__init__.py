"""The commands that install the systemd service.

Start with `service`.
"""
