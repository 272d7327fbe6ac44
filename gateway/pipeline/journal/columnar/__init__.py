"""Columnar history: delivered segments, rewritten by tag so that a query reads only its own tags.

Start with `file_format`. `scheduler` decides what to rewrite, `compaction` rewrites it, and `scan` reads it.
docs/development/history.md explains the design.
"""
