"""Tags over time: aggregates in fixed and sliding windows.

Start with `engine`.
"""
