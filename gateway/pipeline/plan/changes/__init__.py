"""Finds what a change of the configuration does to stored state.

Start with `change_facts`.
"""
