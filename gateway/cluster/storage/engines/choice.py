"""Which store keeps the keys, by the configuration. Only the chosen one is loaded."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from gateway.api.management.wire import StorageSettings
from gateway.cluster.storage.engine import Engine
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import Clock


class OpenEngine(Engine, Protocol):
    """With what only the process needs."""

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """Up to `count` bytes of what `gateway cluster put --file` wrote. Raises `NoAnswer`."""
        ...

    async def close(self) -> None:
        """Its connections."""
        ...


def open_engine(settings: StorageSettings, clock: Clock) -> OpenEngine:
    """`close` it at the end."""
    if settings.etcd is not None:
        from gateway.cluster.storage.engines.etcd_engine import EtcdEngine

        return EtcdEngine(settings.etcd, cluster=settings.cluster)
    if settings.nats is not None:
        from gateway.cluster.storage.engines.nats_engine import NatsEngine

        return NatsEngine(settings.nats, cluster=settings.cluster)
    from gateway.cluster.storage.embedded_engine import EmbeddedEngine

    return EmbeddedEngine(Path(settings.store), cluster=settings.cluster, member=settings.member, clock=clock)
