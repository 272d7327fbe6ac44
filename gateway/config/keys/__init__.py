"""Models of the keys that several sections share.

Start with `publish`.
"""
