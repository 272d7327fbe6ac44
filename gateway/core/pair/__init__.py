"""The kernel's types and contracts for a redundant pair.

Start with `duty`.
"""
