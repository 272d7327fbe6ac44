"""The installer, which verifies an update, applies it on probation, and keeps it or rolls it back.

Start with `installer`.
"""
