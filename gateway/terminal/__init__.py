"""Helpers for writing commands: options, safe text output, tables, and requests to a running gateway.

Start with `parameters` and `text`.
"""
