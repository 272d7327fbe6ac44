"""Calls the functions of plug-in files, each file in a process of its own.

Start with `process`. The other end is `gateway.kit.function_host`.
"""
