"""Imports a register table from a CSV file or a workbook.

Start with `importer`.
"""
