"""Verifies a repository with TUF, and decrypts a gateway's configuration.

Start with `client`.
"""
