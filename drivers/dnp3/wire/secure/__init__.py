"""Secure Authentication, version 5.

Start with `secure_master`.
"""
