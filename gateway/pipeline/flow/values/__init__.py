"""The last value of each tag, and what changes it without a reading: age, pauses and overrides.

Start with `image`.
"""
