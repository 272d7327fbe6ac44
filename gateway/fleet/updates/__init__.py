"""Requests to install an update, and when they may run.

Start with `install_request`.
"""
