"""Pairs a gateway with its fleet server, and renews its certificate.

Start reading at `pair`.
"""
