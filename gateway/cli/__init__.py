"""The command `gateway`: its entry point, and the commands that belong to no feature or driver.

Start with `command_table`, which finds each command. A command is one module, with slow imports inside its
functions, because `gateway --help` imports them all. Features add to them through `gateway.terminal.hooks`.
"""
