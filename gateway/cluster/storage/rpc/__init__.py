"""The gRPC services of the storage platform.

Start with `storage_service`.
"""
