"""HTTP clients and their authentication.

Start with `http_client`.
"""
