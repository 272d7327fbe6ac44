"""The changes to applications that a restore has left for the gateway. See `restored_applications`."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.storage.entries import APPLICATIONS
from gateway.cluster.storage.move.restored_move import PENDING_MOVE
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem

PENDING: Final = Path("cluster/applications")  # in the member's directory, so that it stays with its store


class PendingRecord(msgspec.Struct, frozen=True):
    """An application's record in the restored store, and the newer one. None means that it has none."""

    id: str
    old: bytes | None
    new: bytes | None

    def operation(self) -> Transaction:
        """Return the change, which does nothing if the record has changed since the restore."""
        key = APPLICATIONS + self.id.encode()
        check = Check(key, revision=0) if self.old is None else Check(key, value=self.old)
        return Transaction((check,), (Delete(key) if self.new is None else Put(key, self.new),))


def has_pending(path: Path) -> bool:
    """Return whether a restore has left changes in this file, or a move beside it. Blocks."""
    return path.exists() or path.with_name(PENDING_MOVE.name).exists()


def read_pending(path: Path) -> list[PendingRecord]:
    """Return the changes in a file, which may be missing. Blocks, and raises `StorageError`."""
    return AtomicFile(RealFileSystem(), path).read_json(list[PendingRecord], default=[])


def write_pending(path: Path, changes: Sequence[PendingRecord]) -> None:
    """Replace the file. Blocks, and raises `StorageError` and `OSError`."""
    if changes:
        AtomicFile(RealFileSystem(), path).write(msgspec.json.encode(changes))
    else:
        path.unlink(missing_ok=True)
