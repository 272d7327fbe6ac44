"""The storage platform's HTTPS endpoints, which issue tokens and serve calls without gRPC.

Start with `server`.
"""
