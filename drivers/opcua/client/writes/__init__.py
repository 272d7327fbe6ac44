"""Writes values, sends pulses and calls methods.

Start with `writing`.
"""
