"""The stream that carries one site's changes to the other sites of their rule.

Start with `changes`; `sender` and `receiver` are its two ends.
"""
