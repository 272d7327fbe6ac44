"""What keeps the keys: the cluster's own store, or another one behind the same interface."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from typing import Protocol, runtime_checkable

import msgspec

from gateway.cluster.client import Compacted, Found, Gather, NoAnswer
from gateway.cluster.queries import FOUND_MAX
from gateway.cluster.wire.commands import Operation, Outcome
from gateway.cluster.wire.watch import Update
from gateway.core.abilities import implements
from gateway.core.errors import GatewayError

__all__ = ["Compacted", "Engine", "Found", "Gather", "NoAnswer", "SessionEnded", "Update", "WriteIdentity"]


class WriteIdentity(msgspec.Struct, frozen=True):
    """By which a repeated write is told from a new one."""

    session: int  # from `Engine.open_session`
    serial: int  # counts up from 1
    settled: int = 0  # answers up to this one have arrived


class SessionEnded(GatewayError):
    """What the session of a write has done before is not remembered: nobody can say whether this is new."""


class NoLease(GatewayError):
    """The lease of a write is over."""


class NeedsChanged(GatewayError):
    """What one way of a transaction needs does not hold: nothing was done."""


class Engine(Protocol):
    """Keys in order. Each change raises the revision of the store by one.

    Raises `NoAnswer` where nobody knows whether something happened, and `GatewayError` where it was refused.
    """

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = FOUND_MAX) -> Found:
        """What is there now, with everything that was confirmed before. Without `end`: `first` alone."""
        ...

    async def confirm(self) -> int:
        """The newest revision of a change that was confirmed before the call: `watch` tells up to there."""
        ...

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """Carry it out once, however often it comes with the same identity.

        Raises `SessionEnded`, `NoLease` and `NeedsChanged` too.
        """
        ...

    async def probe(self) -> None:
        """Write without changing anything: raises where a real write would fail now."""
        ...

    async def open_session(self) -> int:
        """For writes that can be repeated."""
        ...

    def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """Changes in order, each revision once and whole; an update without any at least every 2 s.

        `gather`: awaited before more is asked for, so that what changes meanwhile comes at once. An engine to
        which changes come unasked has no use for it.

        Raises `Compacted` where what comes next is no longer kept.
        """
        ...


@runtime_checkable
class ChangesTogether(Protocol):
    """An engine that carries out many changes with less work than one after the other."""

    async def change_each(
        self, changes: Sequence[tuple[Operation, WriteIdentity]]
    ) -> Sequence[Outcome | BaseException]:
        """As `Engine.change` for each: its outcome, or what that would have raised."""
        ...


async def change_each(
    engine: Engine, changes: Sequence[tuple[Operation, WriteIdentity]]
) -> Sequence[Outcome | BaseException]:
    """As `ChangesTogether.change_each`, with any engine."""
    if implements(engine, ChangesTogether):
        return await engine.change_each(changes)
    return await asyncio.gather(*[engine.change(*change) for change in changes], return_exceptions=True)
