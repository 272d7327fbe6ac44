"""Finds and hides the secrets in configuration files.

Start with `inline_secrets`.
"""
