"""Reads YAML, JSON and TOML into trees that know their positions.

Start with `reader`.
"""
