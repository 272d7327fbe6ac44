"""The consumption of a site's meters by period and tenant: pages, routes and commands.

Start with `model`, then `table`; `meters` sorts the meters into kinds, and `pages` renders the table.
The history applies the entries of `entries_api`, except those that `tenants` turns into the names of rows.
"""
