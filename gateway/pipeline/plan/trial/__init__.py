"""Validates a configuration without applying it.

Start with `config_dry_run`.
"""
