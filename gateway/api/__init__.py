"""The gateway's local interfaces: the HTTP service, the control socket and the management API.

Start with `route`, the declaration that all three serve; `host_routes` lists those of `/v1`.
"""
