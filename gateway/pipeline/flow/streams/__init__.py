"""Decides what each stream reports, and numbers and journals it.

Start with `stream_reports`.
"""
