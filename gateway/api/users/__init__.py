"""User accounts for the console and the servers: passwords, certificates and roles.

Start with `store`.
"""
