"""Schedules scans, and joins their parts.

Start with `schedule`.
"""
