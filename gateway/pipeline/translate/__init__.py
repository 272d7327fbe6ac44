"""Converts values to topics and payloads, and payloads to commands, without I/O.

Start with `translator`; `expression` evaluates expressions.
"""
