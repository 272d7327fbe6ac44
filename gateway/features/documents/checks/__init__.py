"""Checks routes, and warns of likely mistakes.

Start with `edit_checks`.
"""
