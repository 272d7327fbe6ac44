"""The cache's SQLite database: cached values, which may be lost, and queued changes, which must not be."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.database import open_database, transaction

_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS copy
  (key BLOB PRIMARY KEY, value BLOB, revision INTEGER NOT NULL, used_s INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS change (number INTEGER PRIMARY KEY AUTOINCREMENT, key BLOB NOT NULL, value BLOB);
CREATE TABLE IF NOT EXISTS heard (revision INTEGER NOT NULL, at_s INTEGER NOT NULL);
"""


class CachedValue(msgspec.Struct, frozen=True):
    """A key's cached value at a revision. `value` is None if the key did not exist."""

    key: bytes
    value: bytes | None
    revision: int


class PendingChange(msgspec.Struct, frozen=True):
    """A queued change that is not in the store yet. `value` is None for a deletion."""

    number: int
    key: bytes
    value: bytes | None


class SyncedRevision(msgspec.Struct, frozen=True):
    """The revision up to which the cache has received all changes, and when it did."""

    revision: int
    at_s: int


class CacheFile:
    """One database connection, used by one thread. Every method blocks and raises `StorageError`.

    After a failed write, the next write repeats its deletions. Outdated values are not returned in the
    meantime.
    """

    def __init__(self, path: Path) -> None:
        """The database is not opened until `open` is called."""
        self._path: Final = path
        # the new name of a damaged database, which still has its queued changes
        self.damaged_path: Path | None = None
        self._file: sqlite3.Connection | None = None
        self._outdated: Final[set[bytes]] = set()  # keys whose cached values must be deleted
        self._are_all_stale = False  # whether all cached values must be marked as possibly outdated
        # by key, the number up to which queued changes must be deleted
        self._written: Final[dict[bytes, int]] = {}

    def open(self) -> tuple[SyncedRevision, list[tuple[bytes, int, int]], list[PendingChange]]:
        """Open the database.

        Return the known revision, the (key, size, revision) of each cached value, and the queued changes.

        A damaged database is renamed and replaced by an empty one.
        """
        self.close()
        try:
            return self._open()
        except sqlite3.DatabaseError as error:
            if error.sqlite_errorcode & 0xFF not in _DAMAGED:
                raise self._storage_error(error) from error
        except OSError as error:
            raise self._storage_error(error) from error
        self.close()
        damaged_path = self._path.with_name(f"{self._path.name}.damaged")
        try:
            self._path.replace(damaged_path)
            log = self._path.with_name(f"{self._path.name}-wal")
            if log.exists():  # the WAL may hold queued changes too
                log.replace(damaged_path.with_name(f"{damaged_path.name}-wal"))
            opened = self._open()
        except (sqlite3.Error, OSError) as error:
            raise self._storage_error(error) from error
        self.damaged_path = damaged_path
        return opened

    def _open(self) -> tuple[SyncedRevision, list[tuple[bytes, int, int]], list[PendingChange]]:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._file = open_database(self._path, _SCHEMA, mode=0o640)
        revision_row = self._file.execute("SELECT revision, at_s FROM heard").fetchone() or (0, 0)
        copies = self._file.execute(
            "SELECT key, length(key) + coalesce(length(value), 0), revision FROM copy"
        ).fetchall()
        changes = self._file.execute("SELECT number, key, value FROM change ORDER BY number").fetchall()
        return SyncedRevision(*revision_row), copies, [PendingChange(*row) for row in changes]

    def read(self, key: bytes) -> CachedValue | None:
        """Return a key's cached value, or None if it is not cached."""
        if key in self._outdated:
            return None
        rows = self._query("SELECT key, value, revision FROM copy WHERE key = ?", [(key,)])
        return CachedValue(*rows[0]) if rows else None

    def read_range(self, first: bytes, end: bytes, limit: int) -> list[CachedValue]:
        """Return up to `limit` cached values of existing keys from `first` to `end` (exclusive), in order."""
        rows = self._query(
            "SELECT key, value, revision FROM copy WHERE key >= ? AND key < ? AND value IS NOT NULL"
            " ORDER BY key LIMIT ?",
            [(first, end, limit)],
        )
        return [copy for row in rows if (copy := CachedValue(*row)).key not in self._outdated]

    def keep(
        self, copies: Iterable[CachedValue], *, gone: Iterable[bytes], heard: SyncedRevision, now_s: int
    ) -> None:
        """Store `copies`, delete the keys in `gone`, and record the known revision, in one transaction."""
        rows = [(copy.key, copy.value, copy.revision, now_s) for copy in copies]
        self._outdated.update([row[0] for row in rows], gone)
        stale_updates = [("UPDATE copy SET revision = 0", [()])] if self._are_all_stale else []
        self._transaction(
            *stale_updates,
            ("DELETE FROM copy WHERE key = ?", [(key,) for key in self._outdated]),
            ("INSERT OR REPLACE INTO copy VALUES (?, ?, ?, ?)", rows),
            ("DELETE FROM heard", [()]),
            ("INSERT INTO heard VALUES (?, ?)", [(heard.revision, heard.at_s)]),
        )
        self._outdated.clear()
        self._are_all_stale = False

    def mark_all_stale(self) -> None:
        """Mark all cached values as possibly outdated.

        The next `keep` writes this together with the new revision.
        """
        self._are_all_stale = True

    def touch(self, used: Iterable[bytes], *, now_s: int, oldest_s: int) -> list[bytes]:
        """Update the last use of the `used` keys. Return the keys that were not used since `oldest_s`."""
        self._transaction(("UPDATE copy SET used_s = ? WHERE key = ?", [(now_s, key) for key in used]))
        return [key for (key,) in self._query("SELECT key FROM copy WHERE used_s < ?", [(oldest_s,)])]

    def enqueue(self, key: bytes, value: bytes | None) -> PendingChange:
        """Queue a change for the store. It is on disk when this returns."""
        rows = self._query("INSERT INTO change (key, value) VALUES (?, ?) RETURNING number", [(key, value)])
        return PendingChange(rows[0][0], key, value)

    def mark_written(self, change: PendingChange) -> None:
        """Remove a change that has reached the store from the queue, with all older changes to
        the same key.
        """
        self._written[change.key] = max(change.number, self._written.get(change.key, 0))
        self._transaction(("DELETE FROM change WHERE key = ? AND number <= ?", [*self._written.items()]))
        self._written.clear()

    def close(self) -> None:
        """Close the database."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _query(self, statement: str, arguments: list[tuple[object, ...]]) -> list[Any]:
        try:
            return self._require_open().execute(statement, arguments[0]).fetchall()
        except sqlite3.Error as error:
            raise self._storage_error(error) from error

    def _transaction(self, *statements: tuple[str, Sequence[tuple[object, ...]]]) -> None:
        try:
            with transaction(self._require_open()) as file:
                for statement, rows in statements:
                    file.executemany(statement, rows)
        except sqlite3.Error as error:
            raise self._storage_error(error) from error

    def _require_open(self) -> sqlite3.Connection:
        if self._file is None:
            raise StorageError(f"{self._path} is not open")
        return self._file

    def _storage_error(self, error: Exception) -> StorageError:
        return StorageError(f"{self._path}: {error}")
