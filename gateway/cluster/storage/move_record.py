"""The replicated record that says whether programs still use the embedded store.

`gateway cluster move` writes it. It is in the embedded store, so it also holds for a gateway that was off
during the move, or whose configuration is rolled back. If a restore loses it, it is written again: see
`restored_move` and `StoreGate`.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum
from typing import Final

import msgspec

from gateway.cluster.keyvalue.reserved_keys import MOVE_GUARD, STORAGE_MOVE
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.encoding.decoding import DECODE_ERRORS

__all__ = [
    "STORAGE_MOVE",
    "MoveRecord",
    "Stage",
    "current_move",
    "decode_move",
    "engine_title",
    "finished_return",
]

RETURN_REMEDY: Final = "remove `storage.engine`, or repeat `gateway cluster move`"


class Stage(StrEnum):
    """How far a move has come. The values are stored."""

    COPYING = "copying"  # no platform serves programs
    MOVED = "moved"  # programs use the engine, and the embedded store has an old copy
    DELETED = "deleted"  # as MOVED, but the user has deleted the old copy
    RETURNED = "returned"  # the user has returned to the embedded store


class MoveRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The latest move. Unless it is `RETURNED`, programs' keys in the embedded store are stale and locked."""

    engine: str  # "etcd" or "nats"
    stage: Stage
    id: str = ""  # random; the target has the same
    base: int = 0  # programs see the engine's revisions plus this number
    copied_upto: int = 0  # the engine's revision at the end of the copy
    started_ms: int = 0

    @property
    def is_complete(self) -> bool:
        """Whether programs use the engine."""
        return self.stage in {Stage.MOVED, Stage.DELETED}

    @property
    def summary(self) -> str:
        """Where the programs' data is, as a clause for messages."""
        if self.stage is Stage.COPYING:
            return f"the store is being moved to {engine_title(self.engine)}"
        if self.stage is Stage.RETURNED:
            return f"the site has returned from {engine_title(self.engine)} to the embedded store"
        return f"the store has moved to {engine_title(self.engine)}"

    def update(self, revision: int) -> Transaction:
        """Return the write that replaces the record of this revision, and locks or unlocks programs' keys."""
        lock: Put | Delete = Put(MOVE_GUARD, f"{self.summary}, and this is the old copy".encode())
        if self.stage is Stage.RETURNED:
            lock = Delete(MOVE_GUARD)
        steps = Put(STORAGE_MOVE, msgspec.json.encode(self)), lock
        return Transaction((Check(STORAGE_MOVE, revision=revision),), steps)

    def refusal(self, engine: str) -> str | None:
        """Return why a platform with this engine ("" is the embedded one) must not serve programs."""
        if self.stage is Stage.COPYING:
            remedy = "if `gateway cluster move` has ended, repeat it, or run it with --return"
        elif self.stage is not Stage.RETURNED and engine != self.engine:
            remedy = f"set `storage.engine: {self.engine}` on this gateway"
        else:
            return None
        return f"programs are not served, because {self.summary}: {remedy}"


# A record of a later release still means that the embedded copy is not current.
_UNREADABLE: Final = MoveRecord(engine="another engine", stage=Stage.MOVED)


def decode_move(value: bytes) -> MoveRecord:
    """Decode the value of `STORAGE_MOVE`."""
    try:
        return msgspec.json.decode(value, type=MoveRecord)
    except DECODE_ERRORS:
        return _UNREADABLE


def current_move(get: Callable[[bytes], Item | None]) -> MoveRecord | None:
    """Return the move that has made the embedded copy stale, or None if there is none.

    `get` reads a key of the embedded store, as `Store.get` does. Without a move, programs use the store
    that `storage.engine` names.
    """
    item = get(STORAGE_MOVE)
    record = None if item is None else decode_move(item.value)
    return None if record is None or record.stage is Stage.RETURNED else record


def finished_return(get: Callable[[bytes], Item | None]) -> MoveRecord | None:
    """Return the record if the site has returned after a complete move, whose target may have newer data."""
    item = get(STORAGE_MOVE)
    record = None if item is None else decode_move(item.value)
    return record if record is not None and record.stage is Stage.RETURNED and record.copied_upto else None


def engine_title(engine: str) -> str:
    """Return an engine's name as it is written in messages."""
    return "NATS" if engine == "nats" else engine
