"""Keeps a storage platform from serving a store that is stale or incomplete because of a move.

The embedded store has the record of the move. The target has a copy of it, its mark, so that a platform with
etcd or NATS also starts while the gateways have no majority, and can write the record again after a restore.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import msgspec

from gateway.api.management.wire import StorageSettings
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.engines.choice import OpenEngine, open_engine
from gateway.cluster.storage.entries import MOVE_MARK
from gateway.cluster.storage.move.old_copy import OldCopy
from gateway.cluster.storage.move.shifted_engine import ShiftedEngine
from gateway.cluster.storage.move_record import (
    RETURN_REMEDY,
    STORAGE_MOVE,
    MoveRecord,
    Stage,
    decode_move,
    engine_title,
)
from gateway.cluster.wire.changes import Item
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

READ_TIMEOUT_S: Final = 2.0  # a start waits this long for a store; `admit` corrects a wrong assumption
POLL_S: Final = 2.0


class StoreRefusedError(GatewayError):
    """The platform must not serve programs from the configured store."""


class StoreGate:
    """Opens the store that programs use. Call `open`, give `admit` to the store's copy, and run `follow`."""

    def __init__(self, clock: Clock, *, restart: Callable[[], None]) -> None:
        """`restart` is called when the platform must stop serving and call `open` again."""
        self._clock: Final = clock
        self._restart: Final = restart
        self._settings = StorageSettings()
        self._record: MoveRecord | None = None  # as last seen in the embedded store
        self._mark: MoveRecord | None = None  # as last seen in etcd or NATS
        self._foreign_mark: MoveRecord | None = None  # of another store with the same name

    @property
    def is_moved(self) -> bool:
        """Whether the open store is the result of a move."""
        return self._mark is not None

    async def open(self, settings: StorageSettings) -> OpenEngine:
        """Return the configured engine, which the caller must close. Raises `StoreRefusedError`."""
        if (settings.etcd, settings.nats) != (self._settings.etcd, self._settings.nats):
            self._mark = None
        self._settings = settings
        await self._read_record()
        if self._record is not None and (refusal := self._record.refusal(settings.engine)):
            raise StoreRefusedError(refusal)
        engine = open_engine(settings, self._clock)
        if not settings.engine:
            return engine
        try:
            self._mark = await _read(engine, MOVE_MARK)
        except (GatewayError, TimeoutError):  # the store's copy reports why
            if self._mark is None and self._record is not None and self._record.stage is not Stage.RETURNED:
                self._mark = self._record
        await self._recover_record()
        if refusal := self._target_refusal():
            await engine.close()
            raise StoreRefusedError(refusal)
        if self._mark is None:
            return engine
        return ShiftedEngine(engine, self._mark.base, copied_upto=self._mark.copied_upto)

    def admit(self, get: Callable[[bytes], Item | None]) -> None:
        """Check a state of the open store before anything is served from it. Raises `StoreRefusedError`."""
        item = get(MOVE_MARK if self._settings.engine else STORAGE_MOVE)
        stored = None if item is None else decode_move(item.value)
        if not self._settings.engine:
            self._record = stored
            if stored is None or stored.stage is Stage.RETURNED:
                return
        elif _identity(stored) == _identity(self._mark):
            return
        else:
            self._mark = stored
        self._restart()
        raise StoreRefusedError("the store has moved")

    async def follow(self) -> None:
        """Stop serving a moved store once the site has left it. Runs until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            await self._read_record()
            await self._recover_record()
            if self._target_refusal():
                self._restart()

    def _open_embedded(self) -> OpenEngine:
        return open_engine(msgspec.structs.replace(self._settings, etcd=None, nats=None), self._clock)

    async def _recover_record(self) -> None:
        """Lock the embedded store if it was restored to a state from before the target's move."""
        mark = self._mark
        if mark is None or mark == self._foreign_mark or not _predates(self._record, mark):
            return
        embedded, target = self._open_embedded(), open_engine(self._settings, self._clock)
        try:
            with suppress(GatewayError, TimeoutError):  # health reports why, and `follow` tries again
                async with asyncio.timeout(READ_TIMEOUT_S):
                    await self._lock_if_source(OldCopy(embedded), target, mark)
        finally:
            await asyncio.gather(embedded.close(), target.close())

    async def _lock_if_source(self, old: OldCopy, target: Engine, mark: MoveRecord) -> None:
        await old.read()
        if _predates(old.record, mark):
            if await old.is_source_of(target, mark):
                await old.write(mark)
                _log.warning(
                    "the embedded store is from before the move, and is now locked as the old copy",
                    extra={"store": engine_title(mark.engine)},
                )
            else:
                self._foreign_mark = mark
        self._record = old.record

    async def _read_record(self) -> None:
        embedded = self._open_embedded()
        try:
            with suppress(GatewayError, TimeoutError):  # the cluster's health reports why
                self._record = await _read(embedded, STORAGE_MOVE)
        finally:
            await embedded.close()

    def _target_refusal(self) -> str | None:
        record, mark, name = self._record, self._mark, engine_title(self._settings.engine)
        is_moved_away = record is not None and record.stage is not Stage.RETURNED
        if record is not None and (refusal := record.refusal(self._settings.engine)):
            return refusal
        if mark is not None and mark.stage is Stage.COPYING:
            cause = f"{name} has an incomplete copy of the store: repeat `gateway cluster move`"
        elif record is not None and is_moved_away and (mark is None or mark.id != record.id):
            cause = (
                f"{record.summary}, but this {name} does not have it: correct the addresses, restore {name}, "
                "or run `gateway cluster move DIR --return`"
            )
        elif record is not None and mark is not None and not is_moved_away:
            cause = f"{record.summary}: {RETURN_REMEDY}"
        else:
            return None
        return f"programs are not served, because {cause}"


def _predates(record: MoveRecord | None, mark: MoveRecord) -> bool:
    """Return whether a record knows nothing of a complete move, so the user cannot have returned from it."""
    is_earlier = record is None or (record.stage is Stage.RETURNED and record.base < mark.base)
    return is_earlier and mark.stage is Stage.MOVED


def _identity(mark: MoveRecord | None) -> object:
    return None if mark is None else (mark.id, mark.base, mark.stage is Stage.COPYING)


async def _read(engine: Engine, key: bytes) -> MoveRecord | None:
    async with asyncio.timeout(READ_TIMEOUT_S):
        held = (await engine.look(key)).held
    return decode_move(held[0].value) if held else None
