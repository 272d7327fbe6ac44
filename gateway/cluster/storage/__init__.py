"""The storage platform: a separate process that offers the store to applications over gRPC and HTTPS.

Start with `process`; `rpc.storage_service` handles the calls, and `service` is the gateway's side.
"""
