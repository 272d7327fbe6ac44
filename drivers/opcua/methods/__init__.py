"""The server's methods (Part 4, 5.12).

Start with `calling`.
"""
