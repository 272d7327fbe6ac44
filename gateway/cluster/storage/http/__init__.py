"""The storage platform's HTTPS endpoints: tokens, and calls without gRPC.

Start with `server`.
"""
