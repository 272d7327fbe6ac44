"""What a cache keeps on disk: copies, which may get lost, and changes that wait, which may not."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.database import change, open_database

_DAMAGED: Final = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
_SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS copy
  (key BLOB PRIMARY KEY, value BLOB, revision INTEGER NOT NULL, used_s INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS change (number INTEGER PRIMARY KEY AUTOINCREMENT, key BLOB NOT NULL, value BLOB);
CREATE TABLE IF NOT EXISTS heard (revision INTEGER NOT NULL, at_s INTEGER NOT NULL);
"""


class Copy(msgspec.Struct, frozen=True):
    """What a key held at a revision; without a value there was none."""

    key: bytes
    value: bytes | None
    revision: int


class PendingChange(msgspec.Struct, frozen=True):
    """A change that the store does not know yet; without a value the key is removed."""

    number: int
    key: bytes
    value: bytes | None


class KnownRevision(msgspec.Struct, frozen=True):
    """Up to which revision everything was heard of, and when."""

    revision: int
    at_s: int


class CacheFile:
    """One connection, used by one thread. Every method blocks, and raises `StorageError`.

    What could not be noted is made good with the next note: until then nothing outdated is read.
    """

    def __init__(self, path: Path) -> None:
        """Nothing is opened yet."""
        self._path: Final = path
        self.set_aside: Path | None = None  # a damaged file, with the changes that waited in it
        self._file: sqlite3.Connection | None = None
        self._outdated: Final[set[bytes]] = set()  # keys whose copies are to go
        self._are_doubtful = False  # all copies
        self._written: Final[dict[bytes, int]] = {}  # by key, up to which change they are to go

    def open(self) -> tuple[KnownRevision, list[tuple[bytes, int, int]], list[PendingChange]]:
        """(what was heard last, (key, size, revision) of each copy, changes that wait).

        It begins anew where the file is damaged.
        """
        self.close()
        try:
            return self._open()
        except sqlite3.DatabaseError as error:
            if error.sqlite_errorcode & 0xFF not in _DAMAGED:
                raise self._fault(error) from error
        except OSError as error:
            raise self._fault(error) from error
        self.close()
        aside = self._path.with_name(f"{self._path.name}.damaged")
        try:
            self._path.replace(aside)
            log = self._path.with_name(f"{self._path.name}-wal")
            if log.exists():  # where changes may wait, too
                log.replace(aside.with_name(f"{aside.name}-wal"))
            opened = self._open()
        except (sqlite3.Error, OSError) as error:
            raise self._fault(error) from error
        self.set_aside = aside
        return opened

    def _open(self) -> tuple[KnownRevision, list[tuple[bytes, int, int]], list[PendingChange]]:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._file = open_database(self._path, _SCHEMA, mode=0o640)
        heard = self._file.execute("SELECT revision, at_s FROM heard").fetchone() or (0, 0)
        copies = self._file.execute(
            "SELECT key, length(key) + coalesce(length(value), 0), revision FROM copy"
        ).fetchall()
        changes = self._file.execute("SELECT number, key, value FROM change ORDER BY number").fetchall()
        return KnownRevision(*heard), copies, [PendingChange(*row) for row in changes]

    def read(self, key: bytes) -> Copy | None:
        """What was kept last."""
        if key in self._outdated:
            return None
        rows = self._do("SELECT key, value, revision FROM copy WHERE key = ?", [(key,)])
        return Copy(*rows[0]) if rows else None

    def read_range(self, first: bytes, end: bytes, limit: int) -> list[Copy]:
        """Keys that are there, in order."""
        rows = self._do(
            "SELECT key, value, revision FROM copy WHERE key >= ? AND key < ? AND value IS NOT NULL"
            " ORDER BY key LIMIT ?",
            [(first, end, limit)],
        )
        return [copy for row in rows if (copy := Copy(*row)).key not in self._outdated]

    def keep(
        self, copies: Iterable[Copy], *, gone: Iterable[bytes], heard: KnownRevision, now_s: int
    ) -> None:
        """Note copies, forget others, and note what was heard."""
        rows = [(one.key, one.value, one.revision, now_s) for one in copies]
        self._outdated.update([row[0] for row in rows], gone)
        doubts = [("UPDATE copy SET revision = 0", [()])] if self._are_doubtful else []
        self._together(
            *doubts,
            ("DELETE FROM copy WHERE key = ?", [(key,) for key in self._outdated]),
            ("INSERT OR REPLACE INTO copy VALUES (?, ?, ?, ?)", rows),
            ("DELETE FROM heard", [()]),
            ("INSERT INTO heard VALUES (?, ?)", [(heard.revision, heard.at_s)]),
        )
        self._outdated.clear()
        self._are_doubtful = False

    def doubt(self) -> None:
        """All copies may be outdated. It is noted with the next `keep`, as is what was heard since."""
        self._are_doubtful = True

    def touch(self, used: Iterable[bytes], *, now_s: int, oldest_s: int) -> list[bytes]:
        """Note what was asked for of late. Returns keys that nobody asked for since `oldest_s`."""
        self._together(("UPDATE copy SET used_s = ? WHERE key = ?", [(now_s, key) for key in used]))
        return [key for (key,) in self._do("SELECT key FROM copy WHERE used_s < ?", [(oldest_s,)])]

    def wait(self, key: bytes, value: bytes | None) -> PendingChange:
        """A change is to be written; it is on disk once this returns."""
        rows = self._do("INSERT INTO change (key, value) VALUES (?, ?) RETURNING number", [(key, value)])
        return PendingChange(rows[0][0], key, value)

    def written(self, change: PendingChange) -> None:
        """The store knows it, or a newer one: then it needs no older one of the same key either."""
        self._written[change.key] = max(change.number, self._written.get(change.key, 0))
        self._together(("DELETE FROM change WHERE key = ? AND number <= ?", [*self._written.items()]))
        self._written.clear()

    def close(self) -> None:
        """End in order."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _do(self, statement: str, arguments: list[tuple[object, ...]]) -> list[Any]:
        try:
            return self._opened().execute(statement, arguments[0]).fetchall()
        except sqlite3.Error as error:
            raise self._fault(error) from error

    def _together(self, *statements: tuple[str, Sequence[tuple[object, ...]]]) -> None:
        try:
            with change(self._opened()) as file:
                for statement, rows in statements:
                    file.executemany(statement, rows)
        except sqlite3.Error as error:
            raise self._fault(error) from error

    def _opened(self) -> sqlite3.Connection:
        if self._file is None:
            raise StorageError(f"{self._path} is not open")
        return self._file

    def _fault(self, error: Exception) -> StorageError:
        return StorageError(f"{self._path}: {error}")
