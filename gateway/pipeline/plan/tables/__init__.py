"""Tags as CSV files and workbooks, and the table readers that importers share.

Start with `site_tags`, which converts tags to rows, and `tag_table`, which imports rows. `tag_sheet` finds
the rows of a file, and `workbook` reads sheets.
"""
