"""The consumption of a site's meters by period and tenant: pages, routes and commands.

Start with `model`, then `table`. `meters` sorts the meters into kinds, and `pages` renders the table.
`tenants` has the rule for moves, and the history's `boundaries` that for the readings of a bill.
The history applies the other entries of `entries_api`, after `entry_checks` has accepted them.
"""
