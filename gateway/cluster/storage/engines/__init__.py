"""etcd and NATS behind the interface `gateway.cluster.storage.engine.Engine`.

Start with `choice`.
"""
