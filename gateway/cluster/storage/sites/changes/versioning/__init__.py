"""Version vectors, and the origins that they count.

Start with `versions`.
"""
