"""Continues a moved store's revisions above all those that programs have seen before the move."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Final

from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX
from gateway.cluster.storage.engine import Compacted, Gather, RangeResult, Update, WriteIdentity
from gateway.cluster.storage.engines.choice import OpenEngine
from gateway.cluster.wire.changes import Change, Item
from gateway.cluster.wire.commands import (
    Check,
    Close,
    Delete,
    Grant,
    Open,
    Operation,
    Outcome,
    Put,
    Renew,
    Revoke,
    Transaction,
)
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.frames import KeyValue

# No store reaches this revision, so the ranges of the embedded store and of each move are separate, also
# after a return. JavaScript's integers are exact for 8,000 moves.
BASE_STEP: Final = 1 << 40
_NO_REVISION: Final = 1 << 62


class ShiftedEngine:
    """An engine that adds `base` to its revisions, because an empty etcd or NATS starts again at 1.

    The IDs of leases and sessions are changed too, so that an old one never names a new one.
    """

    def __init__(self, engine: OpenEngine, base: int, *, copied_upto: int = 0) -> None:
        """The changes up to the engine's revision `copied_upto` count as compacted, to shorten a start."""
        self._engine: Final = engine
        self._base: Final = base
        self._oldest: Final = base + copied_upto + 1

    def __getattr__(self, name: str) -> Any:
        """Offer the engine's optional abilities, such as `ReconnectingEngine`."""
        return getattr(self._engine, name)

    def _shift(self, revision: int) -> int:
        return revision and revision + self._base

    def _swap_id(self, number: int) -> int:
        """Convert an ID in either direction. An addition could overflow, because etcd's have 63 bits."""
        return number and number ^ self._base

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = RESULT_KEYS_MAX) -> RangeResult:
        """As `Engine.look`."""
        result, base = await self._engine.look(first, end, limit=limit), self._base
        held = [
            KeyValue(
                item.key, item.value, item.revision + base, item.created + base, self._swap_id(item.lease)
            )
            for item in result.held
        ]
        return RangeResult(result.revision + base, tuple(held), result.is_all, self._shift(result.changed))

    async def confirm(self) -> int:
        """As `Engine.confirm`."""
        return self._shift(await self._engine.confirm())

    async def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """As `Engine.watch`."""
        base = self._base
        if from_revision < self._oldest:
            raise Compacted(from_revision, self._oldest)
        watch = self._engine.watch(first, end, from_revision=from_revision - base, gather=gather)
        try:
            async with aclosing(watch) as updates:
                async for update in updates:
                    yield Update(update.revision + base, tuple(map(self._shift_change, update.changes)))
        except Compacted as error:
            raise Compacted(from_revision, self._shift(error.oldest)) from None

    def _shift_change(self, change: Change) -> Change:
        item, base = change.item, self._base
        if item is not None:
            item = Item(item.value, item.created + base, item.changed + base, self._swap_id(item.lease))
        return Change(change.revision + base, change.key, item)

    async def open_session(self) -> int:
        """As `Engine.open_session`."""
        return self._swap_id(await self._engine.open_session())

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """As `Engine.change`."""
        if identity is not None:
            identity = WriteIdentity(self._swap_id(identity.session), identity.serial, identity.settled)
        outcome = await self._engine.change(self._operation(operation), identity)
        convert = self._swap_id if isinstance(operation, Grant | Open) else self._shift
        return Outcome(convert(outcome.revision), outcome.is_done, outcome.count, outcome.error)

    def _operation(self, operation: Operation) -> Operation:
        match operation:
            case Put() | Delete():
                return self._step(operation)
            case Transaction():
                return Transaction(
                    tuple(map(self._check, operation.checks)),
                    tuple(map(self._step, operation.then)),
                    tuple(map(self._step, operation.otherwise)),
                    tuple(map(self._check, operation.then_needs)),
                    tuple(map(self._check, operation.otherwise_needs)),
                )
            case Renew():
                return Renew(self._swap_id(operation.lease))
            case Revoke():
                return Revoke(self._swap_id(operation.lease), operation.renewals)
            case Close():
                return Close(self._swap_id(operation.session))
        return operation

    def _step(self, step: Put | Delete) -> Put | Delete:
        if isinstance(step, Put) and step.lease:
            return Put(step.key, step.value, self._swap_id(step.lease))
        return step

    def _check(self, check: Check) -> Check:
        if not check.revision:
            return check
        revision = check.revision - self._base
        return Check(check.key, revision if revision > 0 else _NO_REVISION, check.value)

    async def probe(self) -> None:
        """As `Engine.probe`."""
        await self._engine.probe()

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """As `OpenEngine.read_file`."""
        return await self._engine.read_file(reference, offset, count)

    async def close(self) -> None:
        """As `OpenEngine.close`."""
        await self._engine.close()
