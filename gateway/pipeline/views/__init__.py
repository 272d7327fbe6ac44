"""The structs in which a running gateway describes itself to the API and the commands.

Start with `source`.
"""
