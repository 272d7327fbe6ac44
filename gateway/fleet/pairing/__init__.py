"""Pairs a gateway with its fleet server, and renews its certificate.

Start with `pair`.
"""
