"""An index of entries by label, in a SQLite file local to this member. All calls block.

It is built from the copy of the store and every later change. It holds nothing that the store does not, so a
missing, corrupt or outdated file is rebuilt.
"""
# ruff: noqa: S608 - statements are composed of constants and placeholders

from __future__ import annotations

import math
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from gateway.cluster.storage.entries import (
    DETAILS,
    DIGEST_BYTES,
    INTERNAL_PREFIX,
    VERSIONS,
    Details,
    LabelValue,
    Manifest,
    Time,
    Version,
    digests_of,
    quota_bytes,
    split_version_key,
    version_key,
)
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.watch import Update
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.poison import failure_reason
from gateway.disk.database import open_database, storage_errors, transaction
from gateway.disk.sql_batches import BATCH_ROWS, batches, insert_rows, pad_values, placeholders

TEXT, NUMBER, TRUTH, TIME, NO_NUMBER = range(1, 6)
"""Types of label values, in sort order. Only values of the same type are compared."""
_INTEGER_MAX: Final = (1 << 63) - 1
_BATCH_BYTES: Final = 1 << 20  # size of the rows inserted in one batch
_FORMAT: Final = 4  # schema version; a file with another version is rebuilt
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS state (revision INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS entries (
    id INTEGER PRIMARY KEY,
    is_old INTEGER NOT NULL,       -- an earlier version of the key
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
CREATE TABLE IF NOT EXISTS usages (
    application TEXT PRIMARY KEY, entries INTEGER NOT NULL, keys INTEGER NOT NULL, bytes INTEGER NOT NULL,
    content INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TRIGGER IF NOT EXISTS entry_added AFTER INSERT ON entries BEGIN
    INSERT INTO usages VALUES (new.application, 1, 1 - new.is_old, new.quota_bytes, new.size)
    ON CONFLICT (application) DO UPDATE
    SET entries=entries + 1, keys=keys + excluded.keys, bytes=bytes + excluded.bytes,
        content=content + excluded.content;
END;
CREATE TRIGGER IF NOT EXISTS entry_removed AFTER DELETE ON entries BEGIN
    UPDATE usages SET entries=entries - 1, keys=keys - 1 + old.is_old, bytes=bytes - old.quota_bytes,
        content=content - old.size
    WHERE application=old.application;
END;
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
# Additions to format 4, which earlier releases ignore. The store does not have their content: after a
# rebuild, the chunks of objects that were deleted before it wait for the sweep.
_ADDED_TABLES: Final = """
CREATE TABLE IF NOT EXISTS deleted (digest BLOB PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS promises (
    digest BLOB NOT NULL, until_s INTEGER NOT NULL, count INTEGER NOT NULL, PRIMARY KEY (digest, until_s)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS promises_by_end ON promises (until_s);
CREATE TABLE IF NOT EXISTS replaced (upto INTEGER PRIMARY KEY);  -- as `StoreCopy.replaced_upto`
"""
_ALL: Final = "SELECT id, is_old, key, revision, created, lease, value, details FROM entries"
_DETAILS: Final = msgspec.msgpack.Decoder(Details)
_VERSION: Final = msgspec.msgpack.Decoder(Version)
_ENCODER: Final = msgspec.msgpack.Encoder()


class EntryIndex:
    """The SQLite label index.

    One thread writes; others read through `reader`. Any method can raise `StorageError`.

    An entry that cannot be indexed is skipped until it is replaced or deleted, and listed in `skipped`.
    """

    def __init__(self, path: Path) -> None:
        self.path: Final = path
        self.skipped: Final[dict[bytes, str]] = {}  # store key → reason; `sync` rediscovers them
        self.chunk_changes = 0  # increases when an object is added or removed
        self._database = self._open()
        with storage_errors(path):  # no ID is used twice while the index is open, which `Order` relies on
            (self._last_id,) = self._database.execute("SELECT ifnull(max(id), 0) FROM entries").fetchone()

    def _open(self) -> sqlite3.Connection:
        with storage_errors(self.path):
            with suppress(sqlite3.DatabaseError), ExitStack() as unfit:  # corrupt: rebuild it from the store
                database = open_database(self.path, "", survives_power_cuts=False)
                unfit.callback(database.close)
                (version,) = database.execute("PRAGMA user_version").fetchone()
                (verdict,) = database.execute("PRAGMA quick_check(1)").fetchone()
                if version == _FORMAT and verdict == "ok":
                    database.executescript(_ADDED_TABLES)
                    unfit.pop_all()
                    return database
            _unlink(self.path)
            database = open_database(self.path, _TABLES + _ADDED_TABLES, survives_power_cuts=False)
            database.execute("INSERT INTO state VALUES (0)")
            database.execute(f"PRAGMA user_version={_FORMAT}")
            return database

    def reader(self) -> sqlite3.Connection:
        """Open a read-only connection for another thread."""
        with storage_errors(self.path):
            database = sqlite3.connect(
                f"{self.path.absolute().as_uri()}?mode=ro",
                uri=True,
                check_same_thread=False,
                isolation_level=None,
            )
            database.execute("PRAGMA query_only=1")
            return database

    def close(self) -> None:
        """Close the database. All applied changes are in the file."""
        self._database.close()

    def remove(self) -> None:
        """Close and delete the database after an error, so that it is rebuilt."""
        self._database.close()
        _unlink(self.path)

    # Updates from the store

    def sync(self, revision: int, items: Mapping[bytes, Item]) -> bool:
        """Synchronise the index with the store's `items` at `revision`. Rows that are correct are kept.

        Return whether the store has gone back: it is behind the index, or has a value that the index should
        already have had.
        """
        indexed = self.revision
        with storage_errors(self.path), transaction(self._database) as database:
            self.skipped.clear()
            stale: list[int] = []
            known: set[bytes] = set()  # only the metadata of these keys is stale
            for number, *columns in database.execute(_ALL):
                row = _Row(*columns)
                item = items.get(row.store_key)
                if item is None or self._row_of(row.store_key, item, items) != row:
                    stale.append(number)
                    if item is not None and (item.changed, item.value) == (row.revision, row.value):
                        known.add(row.store_key)
            for numbers in batches(stale):
                self._remove(f"id IN ({placeholders(numbers)})", numbers)
            has_gone_back = revision < indexed
            for rows in _row_batches(self._missing_rows(items)):
                self._insert(rows)
                old = {row.key for row in rows if not row.is_old and row.revision <= indexed}
                has_gone_back |= bool(old.difference(known, self.skipped))
            database.execute("UPDATE state SET revision=?", (revision,))
        return has_gone_back

    def raise_replaced(self, upto: int) -> int:
        """Store a `StoreCopy.replaced_upto` for later processes, and return the highest one so far."""
        with storage_errors(self.path):
            (stored,) = self._database.execute("SELECT ifnull(max(upto), 0) FROM replaced").fetchone()
            if upto > stored:
                with transaction(self._database) as database:
                    database.execute("DELETE FROM replaced")
                    database.execute("INSERT INTO replaced VALUES (?)", (upto,))
            return max(upto, int(stored))

    def _missing_rows(self, items: Mapping[bytes, Item]) -> Iterator[_Row | None]:
        """Yield the rows that the table lacks. The table must contain no outdated rows."""
        for keys in batches(filter(_is_indexed, items)):
            for condition, parameters, selected in _selections(keys):
                cursor = self._database.execute(
                    f"SELECT is_old, key, revision FROM entries WHERE {condition}", parameters
                )
                indexed = {version_key(key, revision) if is_old else key for is_old, key, revision in cursor}
                yield from (self._row_of(key, items[key], items) for key in selected if key not in indexed)

    def apply(self, updates: Iterable[Update]) -> None:
        """Apply `updates`, which must be complete revisions in order."""
        revision = 0
        rows: dict[bytes, _Row | None] = {}  # only the last write to each key counts
        unseen: list[bytes] = []  # the details of objects that came and went within these updates
        for update in updates:
            revision = update.revision
            items = {key_change.key: key_change.item for key_change in update.changes}
            for key, item in items.items():
                if _is_indexed(key):
                    self.skipped.pop(key, None)
                    if (row := rows.get(key)) is not None and b"manifest" in row.details:
                        unseen.append(row.details)
                    rows[key] = None if item is None else self._row_of(key, item, items)
        with storage_errors(self.path), transaction(self._database) as database:
            for details in unseen:
                with suppress(*DECODE_ERRORS):  # its chunks are left to the sweep
                    self._record_deletion(_DETAILS.decode(details).manifest)
            for keys in batches(rows):
                self._remove_keys(keys)
            for batch in _row_batches(rows.values()):
                self._insert(batch)
            database.execute("UPDATE state SET revision=max(revision, ?)", (revision,))

    @property
    def revision(self) -> int:
        """The revision up to which the index is complete."""
        with storage_errors(self.path):
            return int(self._database.execute("SELECT revision FROM state").fetchone()[0])

    def newest_entry(self) -> tuple[int, bytes, bytes] | None:
        """Return the revision, key and value of the entry that was written last, or None."""
        with storage_errors(self.path):
            newest = "SELECT key FROM entries WHERE is_old=0 ORDER BY revision DESC LIMIT 1"
            statement = f"SELECT revision, key, value FROM entries WHERE is_old=0 AND key=({newest})"
            entry: tuple[int, bytes, bytes] | None = self._database.execute(statement).fetchone()
            return entry

    # Object queries

    def used_chunks(self, folders: range) -> set[bytes]:
        """Return the digests of the chunks in use whose first byte is in `folders`."""
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT DISTINCT digest FROM chunks WHERE digest>=? AND digest<?",
                _bounds(folders),
            )
            return {digest for (digest,) in cursor}

    def chunks_from(self, first: bytes, count: int) -> list[bytes]:
        """Return up to `count` digests of chunks in use, from `first` on."""
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT DISTINCT digest FROM chunks WHERE digest>=? ORDER BY digest LIMIT ?", (first, count)
            )
            return [digest for (digest,) in cursor]

    @property
    def has_chunks(self) -> bool:
        """Whether any object refers to a chunk."""
        with storage_errors(self.path):
            return self._database.execute("SELECT 1 FROM chunks LIMIT 1").fetchone() is not None

    def unused_since(self, folders: range, unused: set[bytes], now_s: int) -> dict[bytes, int]:
        """Record the `unused` chunks whose first byte is in `folders`, and return when each was first seen
        unused.
        """
        if self.skipped:  # a skipped entry may be an object that uses them
            return dict.fromkeys(unused, now_s)
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT digest, since_s FROM unused WHERE digest>=? AND digest<?",
                _bounds(folders),
            )
            recorded: dict[bytes, int] = dict(cursor)
            new, obsolete = unused - recorded.keys(), recorded.keys() - unused
            if new or obsolete:
                with transaction(self._database) as database:
                    database.executemany(
                        "DELETE FROM unused WHERE digest=?", [(digest,) for digest in obsolete]
                    )
                    database.executemany(
                        "INSERT INTO unused VALUES (?, ?)", [(digest, now_s) for digest in new]
                    )
            return {digest: recorded.get(digest, now_s) for digest in unused}

    def deleted_chunks(self, folders: range = range(256)) -> set[bytes]:
        """Return the chunks that the index has seen lose their last object."""
        if self.skipped:  # as in `unused_since`
            return set()
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT digest FROM deleted WHERE digest>=? AND digest<?"
                " AND NOT EXISTS (SELECT 1 FROM chunks WHERE chunks.digest=deleted.digest)",
                _bounds(folders),
            )
            return {digest for (digest,) in cursor}

    def forget_deleted(self, digests: Collection[bytes]) -> None:
        """Drop the record of these chunks' deletion, because they are not stored here."""
        if digests:
            with storage_errors(self.path), transaction(self._database) as database:
                database.executemany("DELETE FROM deleted WHERE digest=?", [(digest,) for digest in digests])

    def change_promises(self, changes: Mapping[tuple[bytes, int], int], now_s: int) -> None:
        """Add to the number of promises for each digest and expiry, and drop those that have ended."""
        with storage_errors(self.path), transaction(self._database) as database:
            database.executemany(
                "INSERT INTO promises VALUES (?, ?, ?)"
                " ON CONFLICT (digest, until_s) DO UPDATE SET count=count + excluded.count",
                [(*promise, count) for promise, count in changes.items()],
            )
            database.executemany("DELETE FROM promises WHERE digest=? AND until_s=? AND count<=0", changes)
            database.execute("DELETE FROM promises WHERE until_s<?", (now_s,))

    def needed_chunks(self, digests: Iterable[bytes], now_s: int) -> set[bytes]:
        """Return those of these chunks that an object uses, or that are promised."""
        statement = (
            "SELECT 1 FROM chunks WHERE digest=:digest"
            " UNION ALL SELECT 1 FROM promises WHERE digest=:digest AND until_s>=:now LIMIT 1"
        )
        with storage_errors(self.path):
            execute = self._database.execute
            return {one for one in digests if execute(statement, {"digest": one, "now": now_s}).fetchone()}

    def keys_using_chunk(self, digest: bytes) -> list[str]:
        """Return the keys of the objects that use the chunk `digest`, in their current or an
        older version.
        """
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT DISTINCT key FROM entries JOIN chunks ON entry=id WHERE digest=? LIMIT 1000",
                (digest,),
            )
            return [key.decode() for (key,) in cursor]

    def usages(self) -> dict[str, tuple[int, int, int]]:
        """Return each application's number of keys, bytes counted against its quota, and bytes of content."""
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT application, keys, bytes, content FROM usages WHERE entries>0"
            )
            return {application: (count, size, content) for application, count, size, content in cursor}

    def expired_keys(self, now_ms: int) -> list[tuple[bytes, int]]:
        """Return the keys that have expired by `now_ms`, with their revisions."""
        with storage_errors(self.path):
            cursor = self._database.execute(
                "SELECT key, revision FROM entries WHERE is_old=0 AND delete_at_ms<=? LIMIT 1000", (now_ms,)
            )
            return cursor.fetchall()

    def _row_of(self, key: bytes, item: Item, items: Mapping[bytes, Item | None]) -> _Row | None:
        try:
            return _row(key, item, items)
        except Exception as error:  # noqa: BLE001 - one entry must not stop the index
            self.skipped[key] = failure_reason(error)
            return None

    def _insert(self, rows: Sequence[_Row]) -> None:
        try:
            self._insert_all(rows)
        except sqlite3.Error:
            raise
        except Exception as error:  # noqa: BLE001 - as above
            self._remove_keys([row.store_key for row in rows])
            if len(rows) == 1:
                self.skipped[rows[0].store_key] = failure_reason(error)
                return
            for row in rows:
                self._insert([row])

    def _insert_all(self, rows: Sequence[_Row]) -> None:
        last, self._last_id = self._last_id, self._last_id + len(rows)
        entries: list[tuple[object, ...]] = []
        labels: list[tuple[object, ...]] = []
        chunks: list[tuple[object, ...]] = []
        for number, row in enumerate(rows, last + 1):
            details = _DETAILS.decode(row.details) if row.details else Details()
            entries.append((number, *row, *_derived_columns(row, details)))
            if not row.is_old:
                labels += [(number, name, *encode_label(value)) for name, value in details.labels.items()]
            if details.manifest:
                chunks += [(digest, number) for digest in digests_of(details.manifest.chunks)]
        # OR FAIL needs no statement journal; `change` rolls the whole transaction back.
        insert_rows(self._database, "INSERT OR FAIL INTO entries", entries)
        insert_rows(self._database, "INSERT OR FAIL INTO labels", labels)
        insert_rows(self._database, "INSERT OR IGNORE INTO chunks", chunks)
        self.chunk_changes += bool(chunks)

    def _record_deletion(self, manifest: Manifest | None) -> None:
        if manifest is not None:
            digests = ((digest,) for digest in digests_of(manifest.chunks))
            self._database.executemany("INSERT OR IGNORE INTO deleted VALUES (?)", digests)
            self.chunk_changes += 1

    def _remove_keys(self, keys: Sequence[bytes]) -> None:
        for condition, parameters, _ in _selections(keys):
            self._remove(condition, parameters)

    def _remove(self, condition: str, parameters: Sequence[object]) -> None:
        """Remove the entries that meet a condition, with their labels and chunks."""
        database = self._database
        objects = (
            f"SELECT id, details FROM entries WHERE {condition} AND instr(details, CAST('manifest' AS BLOB))"
        )
        for number, data in database.execute(objects, parameters).fetchall():
            if manifest := _DETAILS.decode(data).manifest:
                chunks = ((digest, number) for digest in digests_of(manifest.chunks))
                database.executemany("DELETE FROM chunks WHERE digest=? AND entry=?", chunks)
                self._record_deletion(manifest)
        database.execute(
            f"DELETE FROM labels WHERE entry IN (SELECT id FROM entries WHERE {condition})", parameters
        )
        database.execute(f"DELETE FROM entries WHERE {condition}", parameters)


def _unlink(path: Path) -> None:
    for suffix in ("", "-wal", "-shm"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)


class _Row(NamedTuple):
    """The columns of a row that come from the store. The other columns are derived from them."""

    is_old: int  # 1 for an older version of an object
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
    """Return the row for a store key, or None for an internal key. Its metadata is looked up in `items`."""
    if key.startswith(VERSIONS):
        version = _VERSION.decode(item.value)
        old, revision = split_version_key(key)
        return _Row(1, old, revision, version.created, 0, b"", _ENCODER.encode(version.details))
    if key.startswith(INTERNAL_PREFIX) or not _is_text(key):
        return None
    details = items.get(DETAILS + key)
    if details is None or details.changed != item.changed:
        return _Row(0, key, item.changed, item.created, item.lease, item.value, b"")
    return _Row(0, key, item.changed, item.created, item.lease, item.value, details.value)


def _derived_columns(row: _Row, details: Details) -> tuple[object, ...]:
    """Return the columns from `size` on."""
    file = FileReference.of(row.value)
    size = details.manifest.size if details.manifest else file.size if file else len(row.value)
    content_type = details.content_type or (file.content_type if file else "")
    return (
        size,
        content_type.encode() or None,
        min(details.written_ms * 1_000_000, _INTEGER_MAX) or None,
        details.application,
        min(details.delete_at_ms, _INTEGER_MAX) or None,
        quota_bytes(row.key, size, details.labels),
    )


def _is_indexed(key: bytes) -> bool:
    return not key.startswith(INTERNAL_PREFIX) or key.startswith(VERSIONS)


def _selections(keys: Sequence[bytes]) -> Iterator[tuple[str, Sequence[object], Sequence[bytes]]]:
    """Yield conditions that select the entries of these store keys, each with its parameters and keys."""
    current = [key for key in keys if not key.startswith(VERSIONS)]
    if current:
        parameters = pad_values(current)
        yield f"is_old=0 AND key IN ({placeholders(parameters)})", parameters, current
    for key in keys:
        if key.startswith(VERSIONS):
            yield "is_old=1 AND key=? AND revision=?", split_version_key(key), (key,)


def _row_batches(rows: Iterable[_Row | None]) -> Iterator[list[_Row]]:
    batch: list[_Row] = []
    size = 0
    for row in filter(None, rows):
        batch.append(row)
        size += len(row.value) + len(row.details)
        if len(batch) >= BATCH_ROWS or size >= _BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def _is_text(key: bytes) -> bool:
    try:
        return bool(key.decode())
    except UnicodeDecodeError:  # applications cannot refer to such a key
        return False


def encode_label(value: LabelValue) -> tuple[int, bytes | int | float]:
    """Return a label's type and value as stored in the index.

    Text is stored as bytes, which sort by code point.
    """
    if isinstance(value, str):
        return TEXT, value.encode("utf-8", "surrogatepass")
    if isinstance(value, Time):
        return TIME, _time_column(value.ns)
    if isinstance(value, bool):
        return TRUTH, int(value)
    return (NO_NUMBER, 0) if math.isnan(value) else (NUMBER, value)


def _time_column(ns: int) -> bytes | int | float:
    """Return the column value of a time.

    SQLite integers end in 2262; later times are blobs, which sort last.
    """
    if ns > _INTEGER_MAX:
        return ns.to_bytes(16, "big")
    return ns if ns >= -_INTEGER_MAX - 1 else -math.inf  # only a query can contain such an early time


def _bounds(folders: range) -> tuple[bytes, bytes]:
    end = bytes((folders.stop,)) if folders.stop < 256 else b"\xff" * (DIGEST_BYTES + 1)
    return bytes((folders.start,)), end
