"""Sums, counters and other functions over time.

Start with `time_functions`.
"""
