"""What the kernel knows about a redundant pair.

Start with `duty`.
"""
