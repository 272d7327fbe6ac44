"""The users of the console and of servers: passwords, certificates and roles.

Start with `store`.
"""
