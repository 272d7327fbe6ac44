"""A simulated board with its bootloader, for tests and `gateway simulate`.

Start with `board`.
"""
