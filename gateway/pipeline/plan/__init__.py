"""Compiles a configuration before anything is opened, so that `gateway check` finds every error.

Start with `compiled`.
"""
