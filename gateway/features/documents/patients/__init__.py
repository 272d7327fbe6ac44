"""Records which bedside device measured which patient, and when.

Start with `service`.
"""
