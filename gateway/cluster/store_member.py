"""The interface by which other services find the cluster's member in this gateway."""

from __future__ import annotations

from typing import Protocol

from gateway.aio.transport.pump import Pump
from gateway.pipeline.views.source import ClusterView


class StoreMember(Protocol):
    """The cluster's member in this gateway."""

    def admit(self) -> Pump | None:
        """Return a connection for a program on this machine, or None if this gateway is not a member."""
        ...

    def view(self) -> ClusterView:
        """Return the cluster as this member sees it."""
        ...
