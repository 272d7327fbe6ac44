"""The command `gateway`: its entry point, and the commands that belong to no feature or driver.

Start with `main`.
"""
