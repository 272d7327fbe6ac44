"""A service that is told of what is read: it changes over to a new configuration together with the hub."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol, TypeAlias, runtime_checkable

from gateway.core.service import Section_contra, Service
from gateway.pipeline.flow.hub import Stream, Subscriber

Subscription: TypeAlias = tuple[Stream, Sequence[Subscriber]]
"""Points, the policy by which they are reported, and who is told."""


@runtime_checkable
class FlowService(Service[Section_contra], Protocol[Section_contra]):
    """Made, `connect`, `start`; at a reload `release`, `connect`, `reload`; at last `stop`."""

    async def release(self, section: Section_contra) -> int:  # noqa: ARG002 - of no use here
        """Before a reload: end what `section` says something new about. How many parts; all else goes on."""
        return 0

    def connect(self, section: Section_contra) -> Iterable[Subscription]:  # noqa: ARG002 - of no use here
        """What to be told of from now on. The hub changes over in the same turn of the loop."""
        return ()
