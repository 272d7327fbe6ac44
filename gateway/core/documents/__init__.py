"""Documents, and the patients and orders that they are about.

Start with `document`.
"""
