"""`gateway fleet`, with a module for each subject. Each imports the fleet only when a command runs.

Start with `group`.
"""
