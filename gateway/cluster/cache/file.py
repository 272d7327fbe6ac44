"""The cache's SQLite database: cached values, which may be lost, and queued changes, which must not be."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.cluster.wire.caching import ProgramsStore
from gateway.core.errors import StorageError
from gateway.disk.database import open_database, transaction

_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
# Earlier releases use only the first three tables. They send a rejected change again, and revision 0 in
# `heard` makes them fetch all values again. Any other revision there shows that such a release wrote last.
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS copy
  (key BLOB PRIMARY KEY, value BLOB, revision INTEGER NOT NULL, used_s INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS change (number INTEGER PRIMARY KEY AUTOINCREMENT, key BLOB NOT NULL, value BLOB);
CREATE TABLE IF NOT EXISTS heard (revision INTEGER NOT NULL, at_s INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS synced (revision INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS complete (prefix BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS read_time (key BLOB PRIMARY KEY, at_s INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS rejection
  (number INTEGER PRIMARY KEY, reason TEXT NOT NULL, at_s INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS cluster (name TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS session (number INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS programs_store
  (engine TEXT NOT NULL, has_old_copy INTEGER NOT NULL, has_moved INTEGER NOT NULL,
   is_copying INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS change_by_key ON change (key);
"""
_DELETE_CHANGES: Final = "DELETE FROM change WHERE key = ? AND number <= ?"
_DELETE_REJECTION: Final = "DELETE FROM rejection WHERE number = ?"
_REJECT_ALL: Final = "INSERT OR IGNORE INTO rejection SELECT number, ?, ? FROM change"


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
    rejection: str = ""  # why the change is set aside
    rejected_s: int = 0


class SyncedRevision(msgspec.Struct, frozen=True):
    """The revision up to which the cache has received all changes, and when it did."""

    revision: int
    at_s: int
    complete: tuple[bytes, ...] = ()  # the prefixes whose keys are all cached
    programs: ProgramsStore | None = None  # as a member last reported it


class CacheFile:
    """One database connection, used by one thread. Every method blocks and raises `StorageError`.

    After a failed write, the next write repeats its deletions. Outdated values are not returned in the
    meantime.
    """

    def __init__(self, path: Path, cluster: str = "") -> None:
        """The database is not opened until `open` is called. `cluster` names the cluster that it caches."""
        self._path: Final = path
        self._cluster: Final = cluster
        # the new name of a damaged database, which still has its queued changes
        self.damaged_path: Path | None = None
        self._file: sqlite3.Connection | None = None
        self._outdated: Final[set[bytes]] = set()  # keys whose cached values must be deleted
        # by key, the number up to which queued changes must be deleted
        self._written: Final[dict[bytes, int]] = {}

    @property
    def has_unwritten_changes(self) -> bool:
        """Whether a failed write has yet to be repeated."""
        return bool(self._outdated or self._written)

    def open(
        self, now_s: int = 0
    ) -> tuple[SyncedRevision, list[tuple[bytes, int, int]], list[PendingChange]]:
        """Open the database.

        Return the known revision, the (key, size, revision) of each cached value, and the queued changes.

        A damaged database is renamed and replaced by an empty one. If it cached another cluster, its values
        are deleted, and its queued changes are set aside at `now_s`.
        """
        self.close()
        try:
            return self._open(now_s)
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
            opened = self._open(now_s)
        except (sqlite3.Error, OSError) as error:
            raise self._storage_error(error) from error
        self.damaged_path = damaged_path
        return opened

    def _open(self, now_s: int) -> tuple[SyncedRevision, list[tuple[bytes, int, int]], list[PendingChange]]:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._file = open_database(self._path, _SCHEMA, mode=0o640)
        if self._cluster:
            self._claim(now_s)
        revision, at_s = self._file.execute("SELECT revision, at_s FROM heard").fetchone() or (0, 0)
        complete = []
        if not revision:
            (revision,) = self._file.execute("SELECT revision FROM synced").fetchone() or (0,)
            complete = [prefix for (prefix,) in self._file.execute("SELECT prefix FROM complete")]
        copies = self._file.execute(
            "SELECT key, length(key) + coalesce(length(value), 0), revision FROM copy"
        ).fetchall()
        changes = self._file.execute(
            "SELECT number, key, value, coalesce(reason, ''), coalesce(at_s, 0)"
            " FROM change LEFT JOIN rejection USING (number) ORDER BY number"
        ).fetchall()
        row = self._file.execute(
            "SELECT engine, has_old_copy, has_moved, is_copying FROM programs_store"
        ).fetchone()
        programs = None if row is None else ProgramsStore(row[0], *map(bool, row[1:]))
        return (
            SyncedRevision(revision, at_s, tuple(complete), programs),
            copies,
            [PendingChange(*row) for row in changes],
        )

    def _claim(self, now_s: int) -> None:
        """Record the cluster's name. A database of an earlier release has none, and keeps its content."""
        names = [name for (name,) in self._query("SELECT name FROM cluster", [()])]
        if not names:
            self._transaction(("INSERT INTO cluster VALUES (?)", [(self._cluster,)]))
        elif names != [self._cluster]:
            tables = ("copy", "heard", "synced", "complete", "read_time", "session", "programs_store")
            self._transaction(
                *[(f"DELETE FROM {table}", [()]) for table in tables],  # noqa: S608 - constant names
                (_REJECT_ALL, [(f"it was queued for the cluster {names[0]}", now_s)]),
                ("UPDATE cluster SET name = ?", [(self._cluster,)]),
            )

    def read_open_session(self) -> int:
        """Return the store's session through which a queued change may still be on its way, or 0."""
        rows = self._query("SELECT number FROM session WHERE EXISTS (SELECT 1 FROM change)", [()])
        return rows[0][0] if rows else 0

    def save_session(self, number: int) -> None:
        """Record the store's session through which the next changes are sent."""
        self._transaction(("DELETE FROM session", [()]), ("INSERT INTO session VALUES (?)", [(number,)]))

    def read_times(self) -> dict[bytes, int]:
        """Return when values were last known to be current, if not at the time of the known revision."""
        marked_stale = self._query("SELECT key, used_s FROM copy WHERE revision = 0", [()])
        return dict(marked_stale + self._query("SELECT key, at_s FROM read_time JOIN copy USING (key)", [()]))

    def read_file_references(self) -> list[CachedValue]:
        """Return the cached values that may refer to files."""
        statement = "SELECT key, value, revision FROM copy WHERE length(value) < 500 AND instr(value, ?)"
        return [CachedValue(*row) for row in self._query(statement, [(b"sha256",)])]

    def read_missing_keys(self) -> list[bytes]:
        """Return the keys that are cached as not existing."""
        return [key for (key,) in self._query("SELECT key FROM copy WHERE value IS NULL", [()])]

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
        self,
        copies: Iterable[CachedValue],
        *,
        gone: Iterable[bytes],
        heard: SyncedRevision,
        now_s: int,
        read_s: Mapping[bytes, int] | None = None,
    ) -> None:
        """Store `copies`, delete the keys in `gone`, and record the known revision, in one transaction.

        `read_s` replaces the result of `read_times`.
        """
        rows = [(copy.key, copy.value, copy.revision, now_s) for copy in copies]
        programs = [] if heard.programs is None else [msgspec.structs.astuple(heard.programs)]
        self._outdated.update([row[0] for row in rows], gone)
        self._transaction(
            (_DELETE_CHANGES, [*self._written.items()]),
            ("DELETE FROM copy WHERE key = ?", [(key,) for key in self._outdated]),
            ("INSERT OR REPLACE INTO copy VALUES (?, ?, ?, ?)", rows),
            ("DELETE FROM heard", [()]),
            ("INSERT INTO heard VALUES (0, ?)", [(heard.at_s,)]),
            ("DELETE FROM synced", [()]),
            ("INSERT INTO synced VALUES (?)", [(heard.revision,)]),
            ("DELETE FROM complete", [()]),
            ("INSERT INTO complete VALUES (?)", [(prefix,) for prefix in heard.complete]),
            ("DELETE FROM read_time", [()]),
            ("INSERT INTO read_time VALUES (?, ?)", [*(read_s or {}).items()]),
            ("DELETE FROM programs_store", [()]),
            ("INSERT INTO programs_store VALUES (?, ?, ?, ?)", programs),
        )
        self._outdated.clear()
        self._written.clear()

    def touch(self, used: Iterable[bytes], *, now_s: int, oldest_s: int) -> list[bytes]:
        """Update the last use of the `used` keys. Return the keys that were not used since `oldest_s`."""
        self._transaction(("UPDATE copy SET used_s = ? WHERE key = ?", [(now_s, key) for key in used]))
        return [key for (key,) in self._query("SELECT key FROM copy WHERE used_s < ?", [(oldest_s,)])]

    def enqueue(self, key: bytes, value: bytes | None) -> PendingChange:
        """Queue a change in place of earlier ones to its key. It is on disk when this returns."""
        self._transaction(
            ("DELETE FROM rejection WHERE number IN (SELECT number FROM change WHERE key = ?)", [(key,)]),
            ("DELETE FROM change WHERE key = ?", [(key,)]),
            ("INSERT INTO change (key, value) VALUES (?, ?)", [(key, value)]),
        )
        return PendingChange(self._query("SELECT last_insert_rowid()", [()])[0][0], key, value)

    def mark_written(self, changes: Iterable[PendingChange]) -> None:
        """Remove changes that have reached the store, with all older changes to the same keys."""
        for change in changes:
            self._written[change.key] = max(change.number, self._written.get(change.key, 0))
        self._transaction((_DELETE_CHANGES, [*self._written.items()]))
        self._written.clear()

    def mark_rejected(self, change: PendingChange) -> None:
        """Record the rejection of a change, unless a later change has replaced it."""
        statement = "INSERT OR REPLACE INTO rejection SELECT number, ?, ? FROM change WHERE number = ?"
        self._transaction((statement, [(change.rejection, change.rejected_s, change.number)]))

    def reject_all(self, reason: str, *, now_s: int) -> None:
        """Set all queued changes aside. Those that are already rejected keep their reasons."""
        self._transaction((_REJECT_ALL, [(reason, now_s)]))

    def clear_rejections(self, changes: Sequence[PendingChange]) -> None:
        """Return rejected changes to the queue."""
        self._transaction((_DELETE_REJECTION, [(change.number,) for change in changes]))

    def discard(self, changes: Sequence[PendingChange]) -> None:
        """Delete rejected changes."""
        self._transaction(
            (_DELETE_REJECTION, [(change.number,) for change in changes]),
            (_DELETE_CHANGES, [(change.key, change.number) for change in changes]),
        )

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
