"""The installer: verifies an update, applies it on trial, and keeps it or rolls it back.

Start with `installer`.
"""
