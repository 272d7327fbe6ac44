"""Models of the top-level sections, which `gateway.config.models` exports.

Start with `links`.
"""
