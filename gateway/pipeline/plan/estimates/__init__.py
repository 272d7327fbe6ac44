"""Estimates traffic, costs and disk wear.

Start with `data_volume`.
"""
