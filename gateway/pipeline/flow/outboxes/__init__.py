"""The records that each receiver has yet to get.

Start with `outbox`.
"""
