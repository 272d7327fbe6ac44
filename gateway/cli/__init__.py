"""The `gateway` command: its entry point, and the subcommands that belong to no feature or driver.

Start with `command_table`, which finds each command. Each command is one module, with slow imports inside its
functions, so that its help and completion are fast. Features extend the commands through
`gateway.terminal.hooks`.
"""
