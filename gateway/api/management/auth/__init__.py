"""Logins, sessions, tokens and users.

Start with `access`.
"""
