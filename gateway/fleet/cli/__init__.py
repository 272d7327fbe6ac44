"""The `gateway fleet` commands, with one module per subject.

Each module imports the fleet code only when a command runs. Start with `group`.
"""
