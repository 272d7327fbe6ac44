"""Importers for register tables and for the Modbus configurations of other programs.

Start with `telegraf`, a typical importer; `draft_builder` collects the result.
"""
