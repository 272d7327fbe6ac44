"""The commands for boards: probe, self-test, firmware actions and simulate.

Start with `commands`.
"""
