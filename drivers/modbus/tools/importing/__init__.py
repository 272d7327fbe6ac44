"""Imports Modbus configurations of other programs, and register tables.

Start with `telegraf`, a typical importer; `draft_builder` collects the result.
"""
