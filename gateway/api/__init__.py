"""The gateway's local interfaces: the HTTP service, the control socket and the management API.

Start with `route`, the route declaration that all three use; `host_routes` lists the routes of `/v1`.
"""
