"""Executes commands, and reports their outcome.

Start with `commands`.
"""
