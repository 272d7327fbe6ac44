"""The sequences of segment files that hold the journal.

Start with `lane`.
"""
