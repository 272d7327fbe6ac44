"""Converts values to topics and payloads, and payloads to commands, without I/O.

Start with `translator`; `expressions.expression` evaluates expressions.
"""
