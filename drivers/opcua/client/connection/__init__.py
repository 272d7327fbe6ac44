"""Opens sessions, and decides which server to trust and to use.

Start with `connecting`, then `session`.
"""
