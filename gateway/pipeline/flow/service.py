"""The protocol for services that subscribe to values and switch configuration together with the hub."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Protocol, TypeAlias, runtime_checkable

from gateway.core.service import Section_contra, Service
from gateway.pipeline.flow.streams.stream import Stream, Subscriber

Subscription: TypeAlias = tuple[Stream, Sequence[Subscriber]]
"""A stream (points and report policy) and its subscribers."""


@runtime_checkable
class FlowService(Service[Section_contra], Protocol[Section_contra]):
    """A service that subscribes to values from the hub.

    It is started with `connect` and `start`, reloaded with `release`, `connect` and `reload`, and ended with
    `stop`.
    """

    async def release(self, section: Section_contra) -> int:  # noqa: ARG002 - unused in the default
        """Before a reload, stop the parts that `section` changes and return their number.

        The rest keeps running.
        """
        return 0

    # unused in the default
    def connect(self, section: Section_contra) -> Iterable[Subscription]:  # noqa: ARG002
        """Return the new subscriptions. The hub switches to them in the same event loop iteration."""
        return ()
