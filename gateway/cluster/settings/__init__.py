"""Models of the sections for storage, sites and the edge cache.

Start with `storage`.
"""
