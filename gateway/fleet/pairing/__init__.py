"""Enrols a gateway at its fleet server, and renews its certificate.

Start with `pair`.
"""
