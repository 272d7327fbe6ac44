"""Select the storage engine from the configuration. Only the selected engine is imported."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from gateway.api.management.wire import StorageSettings
from gateway.cluster.storage.engine import Engine
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import Clock


class OpenEngine(Engine, Protocol):
    """An `Engine` with the additional methods that only the storage process needs."""

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """Return up to `count` bytes of a file uploaded with `gateway cluster put --file`.

        Raises `NoAnswer`.
        """
        ...

    async def close(self) -> None:
        """Close the engine's connections."""
        ...


def open_engine(settings: StorageSettings, clock: Clock) -> OpenEngine:
    """Create the configured engine. The caller must `close` it."""
    if settings.etcd is not None:
        from gateway.cluster.storage.engines.etcd_engine import EtcdEngine

        return EtcdEngine(settings.etcd, cluster=settings.cluster)
    if settings.nats is not None:
        from gateway.cluster.storage.engines.nats_engine import NatsEngine

        return NatsEngine(settings.nats, cluster=settings.cluster)
    from gateway.cluster.storage.embedded_engine import EmbeddedEngine

    return EmbeddedEngine(Path(settings.store), cluster=settings.cluster, member=settings.member, clock=clock)
