"""Decides when an alarm is active, and keeps its state.

Start with `register`.
"""
