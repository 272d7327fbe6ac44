"""Runs, paces and cancels tasks and threads.

Start with `supervisor`.
"""
