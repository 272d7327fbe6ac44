"""Other stores behind the interface `gateway.cluster.storage.engine.Engine`."""
