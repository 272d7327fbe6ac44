"""The label index and its queries.

Start with `index`.
"""
