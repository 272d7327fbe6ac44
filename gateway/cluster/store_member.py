"""The interfaces by which the cluster's member and the storage platform in this gateway find each other."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from gateway.aio.transport.pump import Pump
from gateway.pipeline.views.source import ClusterView

if TYPE_CHECKING:
    from gateway.api.management.wire import ExternalStore, ObjectState
    from gateway.cluster.storage.api.removal import MoveProgress


class StoreMember(Protocol):
    """The cluster's member in this gateway."""

    def admit(self) -> Pump | None:
        """Return a connection for a program on this machine, or None if this gateway is not a member."""
        ...

    def view(self) -> ClusterView:
        """Return the cluster as this member sees it."""
        ...

    def membership(self) -> tuple[int, ...]:
        """Return the numbers of the cluster's members, or an empty tuple if they are unknown."""
        ...


class ObjectKeeper(Protocol):
    """The storage platform in this gateway."""

    def object_state(self) -> ObjectState:
        """Return the last report on the objects."""
        ...

    def external_stores(self) -> tuple[ExternalStore, ...]:
        """Return the state of the configured etcd or NATS, and then of S3."""
        ...

    async def move_chunks(self, member: int) -> MoveProgress:
        """Start or continue to move the chunks that only `member` has. Raises `GatewayError`."""
        ...
