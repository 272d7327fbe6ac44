"""The interface of a key-value storage engine: the cluster's embedded store or an external one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from typing import Protocol, runtime_checkable

import msgspec

from gateway.api.management.wire import Redundancy
from gateway.cluster.client import Compacted, Gather, NoAnswer, RangeResult
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX
from gateway.cluster.wire.commands import Operation, Outcome
from gateway.cluster.wire.watch import Update
from gateway.core.contracts.abilities import implements
from gateway.core.errors import GatewayError

__all__ = [
    "Compacted",
    "Engine",
    "Gather",
    "NoAnswer",
    "RangeResult",
    "SessionEndedError",
    "Update",
    "WriteIdentity",
]


class WriteIdentity(msgspec.Struct, frozen=True):
    """The identity of a write, which distinguishes a retry from a new write."""

    session: int  # from `Engine.open_session`
    serial: int  # counts up from 1
    settled: int = 0  # responses up to this serial have been received


class SessionEndedError(GatewayError):
    """The write's session is no longer known, so it is impossible to tell whether the write is a retry."""


class LeaseNotFoundError(GatewayError):
    """The lease of a write has expired or does not exist."""


class PreconditionChangedError(GatewayError):
    """A precondition of the selected transaction branch no longer holds. Nothing was changed."""


class Engine(Protocol):
    """An ordered key-value store. Each change increments the store's revision.

    Methods raise `NoAnswer` if the outcome is unknown, and `GatewayError` if the request was rejected.
    """

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = RESULT_KEYS_MAX) -> RangeResult:
        """Read a key range, including all previously confirmed changes.

        Without `end`, read only the key `first`.
        """
        ...

    async def confirm(self) -> int:
        """Return the newest revision of a change confirmed before the call.

        `watch` delivers up to that revision.
        """
        ...

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """Execute `operation` exactly once, however often it is retried with the same identity.

        Also raises `SessionEndedError`, `LeaseNotFoundError` and `PreconditionChangedError`.
        """
        ...

    async def probe(self) -> None:
        """Perform a write that changes nothing. Raise an error if a real write would currently fail."""
        ...

    async def open_session(self) -> int:
        """Open a session for idempotent writes and return its ID."""
        ...

    def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """Yield changes in order, each revision once and complete, with an empty update at least every 2 s.

        `gather` is awaited before more changes are requested, so that they arrive in batches. An engine whose
        changes are pushed to it ignores `gather`.

        Raise `Compacted` if the next change is no longer retained.
        """
        ...


@runtime_checkable
class ReconnectingEngine(Protocol):
    """An engine whose watch reconnects without an error, although its server may have been restored."""

    def is_reconnecting(self) -> bool:
        """Return whether the watch has lost its connection and has not verified the server's history yet."""
        ...


@runtime_checkable
class RedundantEngine(Protocol):
    """An external engine that reports on its servers."""

    async def redundancy(self) -> Redundancy:
        """Return the state of the servers within a few seconds. Failures are part of the result."""
        ...


@runtime_checkable
class BatchingEngine(Protocol):
    """An engine that executes a batch of changes more efficiently than one at a time."""

    async def change_each(
        self, changes: Sequence[tuple[Operation, WriteIdentity]]
    ) -> Sequence[Outcome | BaseException]:
        """Execute each change as `Engine.change` does, and return the outcome or exception of each."""
        ...


async def change_each(
    engine: Engine, changes: Sequence[tuple[Operation, WriteIdentity]]
) -> Sequence[Outcome | BaseException]:
    """As `BatchingEngine.change_each`, for any engine."""
    if implements(engine, BatchingEngine):
        return await engine.change_each(changes)
    return await asyncio.gather(*[engine.change(*change) for change in changes], return_exceptions=True)
