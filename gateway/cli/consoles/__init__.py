"""The commands that run the console.

Start with `console`.
"""
