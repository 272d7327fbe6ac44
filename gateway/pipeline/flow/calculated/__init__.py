"""Calculated tags, totals and detectors.

Start with `engine`.
"""
