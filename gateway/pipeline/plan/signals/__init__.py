"""Imports a signal list into `expose`.

Start with `signal_import`, which compares the rows with the site. `signal_sheet` finds the columns of each
server, and `signal_points` builds the point of one row.
"""
