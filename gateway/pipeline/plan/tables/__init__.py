"""Tables of tags and of served points as CSV files and workbooks, and the table readers that importers share.

Start with `table_import`. `tag_sheet` finds the rows of a file, and `columns` the meaning of its titles.
`tag_rows` and `point_rows` compare the rows with the site. `site_tags` and `signal_list` export it.
"""
