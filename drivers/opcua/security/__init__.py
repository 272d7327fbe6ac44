"""Certificates, security policies and logins.

Start with `certificates`.
"""
