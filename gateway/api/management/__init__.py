"""The gateway's side of the console: sessions, roles, and the routes under `/api/v1`.

Start with `service`; `resources` lists the routes.
"""
