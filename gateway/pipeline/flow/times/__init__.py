"""Checks and corrects timestamps.

Start with `source_times`.
"""
