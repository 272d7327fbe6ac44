"""The importer for register tables in CSV files and workbooks.

Start with `importer`.
"""
