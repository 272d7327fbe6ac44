"""Entries by their labels, in an SQLite file of this member's own. Blocking.

It is made from the copy of the store and from every change after it. Where the file is missing, damaged or
behind, it is made anew: nothing is in it that the store does not have.
"""

from __future__ import annotations

import math
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.watch import Update
from gateway.core.poison import failure_reason
from gateway.disk.database import change, open_database, storage_faults
from gateway.storage.entries import (
    DETAILS,
    OWN,
    VERSIONS,
    Details,
    LabelValue,
    Time,
    Version,
    quota_bytes,
    split_version_key,
    version_key,
)

DIGEST_BYTES: Final = 32
TEXT, NUMBER, TRUTH, TIME, NO_NUMBER = range(1, 6)
"""Kinds of label values: those of one kind are compared, and sorted in this order."""
_INTEGER_MAX: Final = (1 << 63) - 1
_FORMAT: Final = 2  # of the tables: another one is made anew
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS state (revision INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS entries (
    id INTEGER PRIMARY KEY,
    is_old INTEGER NOT NULL,       -- a version of before
    key BLOB NOT NULL,
    revision INTEGER NOT NULL,
    created INTEGER NOT NULL,
    lease INTEGER NOT NULL,
    value BLOB NOT NULL,
    details BLOB NOT NULL,
    size INTEGER NOT NULL,         -- these follow from value and details
    content_type BLOB,
    written_ns INTEGER,
    application TEXT NOT NULL,
    delete_at_ms INTEGER,
    quota_bytes INTEGER NOT NULL
);
CREATE UNIQUE INDEX IF NOT EXISTS entries_by_key ON entries (is_old, key, revision);
CREATE INDEX IF NOT EXISTS entries_by_application ON entries (application, is_old, quota_bytes);
CREATE INDEX IF NOT EXISTS entries_by_end ON entries (delete_at_ms) WHERE delete_at_ms IS NOT NULL;
CREATE TABLE IF NOT EXISTS labels (
    entry INTEGER NOT NULL, name TEXT NOT NULL, kind INTEGER NOT NULL, value NOT NULL,
    PRIMARY KEY (entry, name)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS labels_by_value ON labels (name, kind, value);
CREATE TABLE IF NOT EXISTS unused (digest BLOB PRIMARY KEY, since_s INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS chunks (
    digest BLOB NOT NULL, entry INTEGER NOT NULL, PRIMARY KEY (digest, entry)
) WITHOUT ROWID;
"""
_ALL: Final = "SELECT id, is_old, key, revision, created, lease, value, details FROM entries"
_INSERT: Final = "INSERT INTO entries VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_DETAILS: Final = msgspec.msgpack.Decoder(Details)
_VERSION: Final = msgspec.msgpack.Decoder(Version)
_ENCODER: Final = msgspec.msgpack.Encoder()


class EntryIndex:
    """Written by one thread, read by others with `reader`. Every method raises `StorageError`.

    An entry that cannot be indexed is left out until it is replaced or deleted, and listed in `set_aside`.
    """

    def __init__(self, path: Path) -> None:
        self.path: Final = path
        self.set_aside: Final[dict[bytes, str]] = {}  # store key → reason; `begin` finds them again
        self._database = self._open()

    def _open(self) -> sqlite3.Connection:
        with storage_faults(self.path):
            with suppress(sqlite3.DatabaseError), ExitStack() as unfit:  # damaged: the store has all of it
                database = open_database(self.path, "", survives_power_cuts=False)
                unfit.callback(database.close)
                (version,) = database.execute("PRAGMA user_version").fetchone()
                (verdict,) = database.execute("PRAGMA quick_check(1)").fetchone()
                if version == _FORMAT and verdict == "ok":
                    unfit.pop_all()
                    return database
            _unlink(self.path)
            database = open_database(self.path, _TABLES, survives_power_cuts=False)
            database.execute("INSERT INTO state VALUES (0)")
            database.execute(f"PRAGMA user_version={_FORMAT}")
            return database

    def reader(self) -> sqlite3.Connection:
        """A connection for another thread, which only reads."""
        with storage_faults(self.path):
            database = sqlite3.connect(
                f"{self.path.absolute().as_uri()}?mode=ro",
                uri=True,
                check_same_thread=False,
                isolation_level=None,
            )
            database.execute("PRAGMA query_only=1")
            return database

    def close(self) -> None:
        """What was told is in the file."""
        self._database.close()

    def remove(self) -> None:
        """After a fault: the next one is made anew."""
        self._database.close()
        _unlink(self.path)

    # What the store says

    def begin(self, revision: int, items: Mapping[bytes, Item]) -> None:
        """Everything that the store held at a revision. What is in the file already stays there."""
        with storage_faults(self.path), change(self._database) as database:
            self.set_aside.clear()
            known: set[bytes] = set()
            stale: list[tuple[int, bytes]] = []
            for number, *columns in database.execute(_ALL):
                row = _Row(*columns)
                item = items.get(row.store_key)
                if item is not None and self._row_of(row.store_key, item, items) == row:
                    known.add(row.store_key)
                else:
                    stale.append((number, row.details))
            for number, details in stale:
                self._remove(number, details)
            for key, item in items.items():
                if key not in known:
                    self._insert(self._row_of(key, item, items))
            database.execute("UPDATE state SET revision=?", (revision,))

    def apply(self, updates: Iterable[Update]) -> None:
        """What changed since, in order, each revision whole."""
        revision = 0
        rows: dict[bytes, _Row | None] = {}  # of a key that was written often, only the last one counts
        for update in updates:
            revision = update.revision
            items = {one.key: one.item for one in update.changes}
            for key, item in items.items():
                if not key.startswith(OWN) or key.startswith(VERSIONS):
                    self.set_aside.pop(key, None)
                    rows[key] = None if item is None else self._row_of(key, item, items)
        with storage_faults(self.path), change(self._database) as database:
            for key, row in rows.items():
                self._forget(key)
                self._insert(row)
            database.execute("UPDATE state SET revision=max(revision, ?)", (revision,))

    @property
    def revision(self) -> int:
        """Up to which everything is in it."""
        with storage_faults(self.path):
            return int(self._database.execute("SELECT revision FROM state").fetchone()[0])

    # What is known of objects

    def used(self, folders: range) -> set[bytes]:
        """Digests of all objects' chunks whose first byte is one of these."""
        with storage_faults(self.path):
            found = self._database.execute(
                "SELECT DISTINCT digest FROM chunks WHERE digest>=? AND digest<?",
                _bounds(folders),
            )
            return {digest for (digest,) in found}

    def unused_since(self, folders: range, unused: set[bytes], now_s: int) -> dict[bytes, int]:
        """All chunks whose first byte is one of these and that no object has: since when that is known."""
        if self.set_aside:  # such an entry may be an object that has them
            return dict.fromkeys(unused, now_s)
        with storage_faults(self.path):
            found = self._database.execute(
                "SELECT digest, since_s FROM unused WHERE digest>=? AND digest<?",
                _bounds(folders),
            )
            known: dict[bytes, int] = dict(found)
            new, gone = unused - known.keys(), known.keys() - unused
            if new or gone:
                with change(self._database) as database:
                    database.executemany("DELETE FROM unused WHERE digest=?", [(one,) for one in gone])
                    database.executemany("INSERT INTO unused VALUES (?, ?)", [(one, now_s) for one in new])
            return {digest: known.get(digest, now_s) for digest in unused}

    def keys_with(self, digest: bytes) -> list[str]:
        """Of objects that have a chunk, or had it in an older version."""
        with storage_faults(self.path):
            found = self._database.execute(
                "SELECT DISTINCT key FROM entries JOIN chunks ON entry=id WHERE digest=? LIMIT 1000",
                (digest,),
            )
            return [key.decode() for (key,) in found]

    def usages(self) -> dict[str, tuple[int, int]]:
        """Keys that each application has written, and bytes with those of older versions."""
        with storage_faults(self.path):
            found = self._database.execute(
                "SELECT application, sum(1 - is_old), sum(quota_bytes) FROM entries GROUP BY application"
            )
            return {application: (count, size) for application, count, size in found}

    def ended(self, now_ms: int) -> list[tuple[bytes, int]]:
        """Keys that were to be kept until now, with their revision."""
        with storage_faults(self.path):
            found = self._database.execute(
                "SELECT key, revision FROM entries WHERE is_old=0 AND delete_at_ms<=? LIMIT 1000", (now_ms,)
            )
            return found.fetchall()

    def _row_of(self, key: bytes, item: Item, items: Mapping[bytes, Item | None]) -> _Row | None:
        try:
            return _row(key, item, items)
        except Exception as error:  # noqa: BLE001 - one entry must not stop the index
            self.set_aside[key] = failure_reason(error)
            return None

    def _insert(self, row: _Row | None) -> None:
        if row is None:
            return
        try:
            self._insert_all(row)
        except sqlite3.Error:
            raise
        except Exception as error:  # noqa: BLE001 - as above
            self.set_aside[row.store_key] = failure_reason(error)
            self._forget(row.store_key)

    def _insert_all(self, row: _Row) -> None:
        details = _DETAILS.decode(row.details) if row.details else Details()
        file = FileReference.of(row.value)
        size = details.manifest.size if details.manifest else file.size if file else len(row.value)
        content_type = details.content_type or (file.content_type if file else "")
        written_ns = min(details.written_ms * 1_000_000, _INTEGER_MAX)
        database = self._database
        number = database.execute(
            _INSERT,
            (*row, size, content_type.encode() or None, written_ns or None,
             details.application, min(details.delete_at_ms, _INTEGER_MAX) or None,
             quota_bytes(row.key, size, details.labels)),
        ).lastrowid  # fmt: skip
        if details.labels and not row.is_old:
            labels = ((number, name, *column_of(value)) for name, value in details.labels.items())
            database.executemany("INSERT INTO labels VALUES (?, ?, ?, ?)", labels)
        if details.manifest:
            chunks = ((digest, number) for digest in digests_of(details.manifest.chunks))
            database.executemany("INSERT OR IGNORE INTO chunks VALUES (?, ?)", chunks)

    def _forget(self, key: bytes) -> None:
        if key.startswith(VERSIONS):
            found = self._database.execute(
                "SELECT id, details FROM entries WHERE is_old=1 AND key=? AND revision=?",
                split_version_key(key),
            )
        else:
            found = self._database.execute("SELECT id, details FROM entries WHERE is_old=0 AND key=?", (key,))
        for number, details in found.fetchall():
            self._remove(number, details)

    def _remove(self, number: int, data: bytes) -> None:
        """`data`: the details of the entry."""
        database = self._database
        details = _DETAILS.decode(data) if data else Details()
        if details.manifest:
            chunks = ((digest, number) for digest in digests_of(details.manifest.chunks))
            database.executemany("DELETE FROM chunks WHERE digest=? AND entry=?", chunks)
        if details.labels:
            database.execute("DELETE FROM labels WHERE entry=?", (number,))
        database.execute("DELETE FROM entries WHERE id=?", (number,))


def _unlink(path: Path) -> None:
    for suffix in ("", "-wal", "-shm"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)


class _Row(NamedTuple):
    """What the table has as the store says it; the other columns follow from it."""

    is_old: int  # a version of before
    key: bytes
    revision: int
    created: int
    lease: int
    value: bytes
    details: bytes

    @property
    def store_key(self) -> bytes:
        return version_key(self.key, self.revision) if self.is_old else self.key


def _row(key: bytes, item: Item, items: Mapping[bytes, Item | None]) -> _Row | None:
    """`items`: among which the details of a key are. None for keys of our own."""
    if key.startswith(VERSIONS):
        version = _VERSION.decode(item.value)
        old, revision = split_version_key(key)
        return _Row(1, old, revision, version.created, 0, b"", _ENCODER.encode(version.details))
    if key.startswith(OWN) or not _is_text(key):
        return None
    details = items.get(DETAILS + key)
    if details is None or details.changed != item.changed:
        return _Row(0, key, item.changed, item.created, item.lease, item.value, b"")
    return _Row(0, key, item.changed, item.created, item.lease, item.value, details.value)


def _is_text(key: bytes) -> bool:
    try:
        return bool(key.decode())
    except UnicodeDecodeError:  # no program can name it
        return False


def column_of(value: LabelValue) -> tuple[int, bytes | int | float]:
    """Kind and value, as the index has them. Text is bytes: they sort as its characters do."""
    if isinstance(value, str):
        return TEXT, value.encode("utf-8", "surrogatepass")
    if isinstance(value, Time):
        return TIME, _time_column(value.ns)
    if isinstance(value, bool):
        return TRUTH, int(value)
    return (NO_NUMBER, 0) if math.isnan(value) else (NUMBER, value)


def _time_column(ns: int) -> bytes | int | float:
    """SQLite's integers end in 2262. A later time becomes a blob, which sorts after every number."""
    if ns > _INTEGER_MAX:
        return ns.to_bytes(16, "big")
    return ns if ns >= -_INTEGER_MAX - 1 else -math.inf  # only a query can name such an early time


def _bounds(folders: range) -> tuple[bytes, bytes]:
    end = bytes((folders.stop,)) if folders.stop < 256 else b"\xff" * (DIGEST_BYTES + 1)
    return bytes((folders.start,)), end


def digests_of(chunks: bytes) -> Iterator[bytes]:
    """Of a manifest, in order."""
    return (chunks[at : at + DIGEST_BYTES] for at in range(0, len(chunks), DIGEST_BYTES))
