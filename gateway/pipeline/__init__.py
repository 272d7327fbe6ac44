"""The path of a value from a driver to an uplink, and of a command back.

Start with `flow`, whose hub receives every value; `plan` compiles a configuration into this path.
"""
