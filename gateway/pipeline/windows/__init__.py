"""Time-window tags: aggregates over fixed and sliding windows.

Start with `engine`.
"""
