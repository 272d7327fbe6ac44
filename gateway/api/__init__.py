"""The gateway's local interfaces: the HTTP service, the control socket and the management API.

Start with `http_service`.
"""
