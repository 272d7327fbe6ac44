"""The state and the figures that components report.

Start with `components`.
"""
