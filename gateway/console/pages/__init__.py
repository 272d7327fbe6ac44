"""The console's built-in pages. Each function returns the values for a template.

Start with `overview`.
"""
