"""Replication policies, which decide where copies are kept and when they are sent. No I/O.

Start with `decision`, then `rules`.
"""
