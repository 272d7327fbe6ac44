"""A database with facts about stored documents. It is in their directory, so backups treat both alike."""

from __future__ import annotations

import logging
import sqlite3
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, TypeAlias, TypeVar

from gateway.core.errors import StorageError
from gateway.disk.database import open_database, storage_errors, transaction
from gateway.disk.format_marks import NewerFormatError
from gateway.disk.record import Position
from gateway.disk.segment import Segment

T = TypeVar("T")
Gaps: TypeAlias = tuple[tuple[int, int, int, int], ...]
"""Ranges of deleted records: the position before each range, followed by its last position."""

_log = logging.getLogger("gateway.documents")

_DAMAGED: Final = frozenset({sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB})
_PRIMARY_CODE: Final = 0xFF


def gaps_of(segments: Sequence[Segment]) -> Gaps:
    """Return the ranges of the journal that retention has deleted."""
    ends: list[Position] = [(0, 0), *(segment.last for segment in segments[:-1])]
    pairs = zip(ends, segments, strict=True)
    return tuple((*end, *segment.after) for end, segment in pairs if end < segment.after)


class SideDatabase:
    """An SQLite file that is created at its first use. Methods block, and may run on any thread."""

    def __init__(self, path: Path, tables: str, *, version: int, survives_power_cuts: bool) -> None:
        self._path: Final = path
        self._tables: Final = tables
        self._version: Final = version
        self._survives_power_cuts: Final = survives_power_cuts
        self._lock: Final = threading.Lock()
        self._connection: sqlite3.Connection | None = None
        self._is_closed = False

    def exists(self) -> bool:
        """Return whether the file has been created. Raises `StorageError`."""
        with storage_errors(self._path):
            return self._connection is not None or self._path.exists()

    def run(self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Run `work` in a transaction. Raises `StorageError`.

        A damaged file is replaced by an empty one, and `work` runs again.
        """
        with self._lock, storage_errors(self._path):
            try:
                with transaction(self._open()) as database:
                    return work(database)
            except sqlite3.DatabaseError as error:
                if getattr(error, "sqlite_errorcode", 0) & _PRIMARY_CODE not in _DAMAGED:
                    raise
            _log.error("replacing a damaged database with an empty one", extra={"file": str(self._path)})
            self._disconnect()
            for suffix in ("-wal", "-shm", ""):
                Path(f"{self._path}{suffix}").unlink(missing_ok=True)
            with transaction(self._open()) as database:
                return work(database)

    def erase_deleted(self) -> None:
        """Overwrite deleted rows now. Until a checkpoint, the file and its log still contain them.

        Raises `StorageError`.
        """
        with self._lock, storage_errors(self._path):
            self._open().execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()

    def close(self) -> None:
        """Close the file for good."""
        with self._lock:
            self._is_closed = True
            self._disconnect()

    def _open(self) -> sqlite3.Connection:
        if self._is_closed:
            raise StorageError("the documents service has stopped")
        if self._connection is None:
            database = open_database(
                self._path, "PRAGMA secure_delete = ON", survives_power_cuts=self._survives_power_cuts
            )
            try:
                (version,) = database.execute("PRAGMA user_version").fetchone()
                if version > self._version:
                    raise NewerFormatError(Path(self._path.name), version, self._version)
                if not version:
                    mark = f"PRAGMA user_version = {self._version}"
                    database.executescript(f"BEGIN; {self._tables} {mark}; COMMIT")
            except BaseException:
                database.close()
                raise
            self._connection = database
        return self._connection

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
