"""The console's own pages. Each function returns the values for a template.

Start with `overview`.
"""
