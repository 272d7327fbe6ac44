"""Moves waiting documents after a change of the routes.

Start with `rerouting`.
"""
