"""Loads YAML into validated models, and reports errors with file, line and column.

Start with `load`; `site` is the result, and `plugins.features` finds the features.
"""
