"""Carries a complete move over into the older store that a restore puts in place.

As with applications, the restore leaves the record in the member's directory, and the gateway writes it
before it lets the storage platform read the store.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.move_record import STORAGE_MOVE, MoveRecord, Stage, current_move, engine_title
from gateway.cluster.wire.commands import Transaction
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem

PENDING_MOVE: Final = Path("cluster/move")  # in the member's directory, so that it stays with its store


class _PendingMove(msgspec.Struct, frozen=True):
    record: MoveRecord
    revision: int  # of the record that it replaces; 0 if the restored store has none


def _file(member_dir: Path) -> AtomicFile:
    return AtomicFile(RealFileSystem(), member_dir / PENDING_MOVE.name)


def _read(member_dir: Path) -> _PendingMove | None:
    return _file(member_dir).read_json(_PendingMove, default=None)


def _record_revision(store: Store) -> int:
    item = store.get(STORAGE_MOVE)
    return 0 if item is None else item.changed


def pending_move(member_dir: Path) -> list[Transaction]:
    """Return the write that a restore has left, if any. Blocks, and raises `StorageError`."""
    pending = _read(member_dir)
    return [] if pending is None else [pending.record.update(pending.revision)]


def complete_move(store: Store, member_dir: Path) -> MoveRecord | None:
    """Return a stopped member's complete move, also from an earlier restore. Raises `StorageError`."""
    pending = _read(member_dir)
    if pending is not None and pending.revision == _record_revision(store):
        return pending.record
    record = current_move(store.get)
    return record if record is not None and record.is_complete else None


def keep_move(move: MoveRecord, restored: Store, member_dir: Path) -> Iterator[str]:
    """Leave `move` for a restored store that lacks it, and yield a warning.

    Raises `StorageError` and `OSError`.
    """
    known = complete_move(restored, member_dir)
    if known is not None and known.id == move.id:
        return
    record = msgspec.structs.replace(move, stage=Stage.MOVED)  # the restore brings an old copy back
    _file(member_dir).write(msgspec.json.encode(_PendingMove(record, _record_revision(restored))))
    yield (
        f"the store has moved to {engine_title(move.engine)} since this backup, and stays there. Programs "
        f"are not served until you set `storage.engine: {move.engine}` again, or return to the backup's "
        "keys with `gateway cluster move --return`"
    )
