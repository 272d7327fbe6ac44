"""Implementations of `gateway.cluster.storage.engine.Engine` for etcd and NATS.

Start with `choice`.
"""
