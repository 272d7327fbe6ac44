"""The SQLite file with the rejected messages of one uplink. It is created at the first rejection."""

from __future__ import annotations

import glob
import logging
import sqlite3
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import Final, TypeVar

from gateway.aio.environment import current_environment
from gateway.core.health.accounting import DropReason
from gateway.disk.database import storage_errors, transaction
from gateway.pipeline.delivery.rejected_changes import (
    Changes,
    Contents,
    ListedMessage,
    Read,
    RecordKey,
    RejectedBuffer,
    RemovedMessage,
    SavedTopic,
)
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage

_log = logging.getLogger("gateway.uplink")

T = TypeVar("T")

ROWS_PER_TRANSACTION: Final = 5_000  # rows deleted or moved per transaction, because the thread is shared
READ_BYTES: Final = 1 << 20  # bytes read per topic at a time
ROW_BYTES: Final = 100  # approximate size of a row and its index entries, without topic, payload and buffer
_DAMAGED: Final = frozenset({sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB})
_TABLES: Final = """
PRAGMA cache_size = -512;
CREATE TABLE IF NOT EXISTS messages (
    id INTEGER PRIMARY KEY, topic BLOB, buffer TEXT, epoch INTEGER, seq INTEGER, tries INTEGER,
    stored_ns INTEGER, size INTEGER, qos INTEGER, retain INTEGER, payload BLOB);
CREATE INDEX IF NOT EXISTS by_topic ON messages (topic, tries, epoch, seq);
CREATE INDEX IF NOT EXISTS by_buffer ON messages (buffer, epoch, seq);
CREATE TABLE IF NOT EXISTS topics (
    topic BLOB PRIMARY KEY, reason TEXT, since_ns INTEGER, is_held INTEGER, is_disruptive INTEGER);
CREATE TABLE IF NOT EXISTS usage (
    topic BLOB, buffer TEXT, count INTEGER, size INTEGER, PRIMARY KEY (topic, buffer));
CREATE TABLE IF NOT EXISTS totals (id INTEGER PRIMARY KEY, elapsed_ns INTEGER, dropped INTEGER);
INSERT OR IGNORE INTO totals VALUES (0, 0, 0);
CREATE TRIGGER IF NOT EXISTS added AFTER INSERT ON messages BEGIN
    INSERT INTO usage VALUES (new.topic, new.buffer, 1, new.size)
    ON CONFLICT (topic, buffer) DO UPDATE SET count = count + 1, size = size + new.size;
END;
CREATE TRIGGER IF NOT EXISTS removed AFTER DELETE ON messages BEGIN
    UPDATE usage SET count = count - 1, size = size - old.size
    WHERE topic = old.topic AND buffer = old.buffer;
    DELETE FROM usage WHERE topic = old.topic AND buffer = old.buffer AND count = 0;
END;
CREATE TABLE IF NOT EXISTS reasons (id INTEGER PRIMARY KEY, reason TEXT);
CREATE TRIGGER IF NOT EXISTS removed_reason AFTER DELETE ON messages BEGIN
    DELETE FROM reasons WHERE id = old.id;
END;
"""
_SET_REASON: Final = """INSERT INTO reasons SELECT id, ?2 FROM messages WHERE id = ?1
    ON CONFLICT (id) DO UPDATE SET reason = ?2 WHERE reason != ?2"""
_LISTED: Final = """SELECT id, topic, payload, coalesce(reason, '') FROM messages LEFT JOIN reasons USING (id)
    WHERE id > ? AND +topic = coalesce(?, topic) ORDER BY id LIMIT ?"""
_INSERT: Final = "INSERT INTO messages VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)"
_DELETE: Final = "DELETE FROM messages WHERE id = ?"
_OLDEST: Final = """SELECT id, payload, qos, retain, buffer, epoch, seq FROM messages WHERE topic = ?
    ORDER BY tries, epoch, seq, id"""
_NEWEST: Final = """SELECT id, payload, qos, retain, buffer, epoch, seq FROM messages WHERE topic = ?
    ORDER BY tries DESC, epoch DESC, seq DESC, id DESC"""
_OF_BUFFER: Final = """SELECT id, topic, retain, stored_ns, size FROM messages WHERE buffer = ?
    ORDER BY epoch, seq, id LIMIT ?"""
_SOME: Final = "SELECT * FROM messages WHERE topic = ? ORDER BY tries, epoch, seq, id LIMIT ?"


class RejectedFile:
    """The database of rejected messages.

    Every method blocks and may raise `StorageError`. Not thread-safe.
    """

    def __init__(self, path: Path) -> None:
        self._path: Final = path
        self._database: sqlite3.Connection | None = None
        self._damaged: tuple[Path, ...] = ()
        self.replacements = 0  # how often a damaged file was replaced with an empty one

    def open(self, *, is_expected: bool = False) -> tuple[list[SavedTopic], int]:
        """Return the topics and the running time at the last write.

        With `is_expected`, an empty file is damage.
        """
        with storage_errors(self._path):
            pattern = f"{glob.escape(self._path.stem)}.damaged*"
            self._damaged = tuple(sorted(self._path.parent.glob(pattern)))
            if is_expected and self._path.exists() and not self._path.stat().st_size:
                self._replace_damaged("the file is empty")  # SQLite would treat it as a new database

        def read(database: sqlite3.Connection) -> tuple[list[SavedTopic], int]:
            topics = [
                SavedTopic(topic, reason, since_ns, bool(is_held), bool(is_disruptive))
                for topic, reason, since_ns, is_held, is_disruptive in database.execute(
                    "SELECT * FROM topics"
                )
            ]
            return topics, database.execute("SELECT elapsed_ns FROM totals").fetchone()[0]

        return self._transact(read)

    def count_records(self) -> dict[str, int]:
        """Return the number of records that have messages in the file, by buffer name."""
        query = "SELECT buffer, count(*) FROM (SELECT DISTINCT buffer, epoch, seq FROM messages) GROUP BY 1"
        return self._transact(lambda database: dict(database.execute(query)))

    def close(self) -> None:
        """Close the file. The next call opens it again."""
        database, self._database = self._database, None
        if database is not None:
            with storage_errors(self._path):
                database.close()

    def apply(self, changes: Changes) -> Contents:
        """Write the changes durably, enforce the buffers, and read the requested messages."""

        def write(database: sqlite3.Connection) -> Contents:
            before = database.total_changes
            records = {(new.buffer, new.position) for new in changes.added}
            new_records = {record for record in records if not _has_record(database, record)}
            _write(database, changes)
            removed = _delete(database, dict.fromkeys(changes.delivered))
            dropped = _trim(database, changes, removed) if changes.is_limited else []
            if changes.is_time_due or database.total_changes != before:
                database.execute("DELETE FROM topics WHERE topic NOT IN (SELECT topic FROM usage)")
                database.execute(
                    "UPDATE totals SET elapsed_ns = ?, dropped = dropped + ?",
                    (changes.elapsed_ns, len(dropped)),
                )
            contents = _contents(database)
            contents.new_records, contents.removed = new_records, removed
            contents.is_trimming = len(dropped) >= ROWS_PER_TRANSACTION
            contents.outdated = {
                buffer for topic, buffer, retain in dropped if retain and topic not in contents.topics
            }
            contents.damaged = self._damaged = tuple(filter(Path.exists, self._damaged))
            for read in changes.reads:
                contents.messages.append(_read(database, read, changes.skipped))
            return contents

        return self._transact(write)

    def remove(
        self, topic: bytes, limit: int, *, to: bytes | None
    ) -> tuple[int, set[str], list[RemovedMessage]]:
        """Delete some of the `limit` oldest messages of a topic, or move them.

        Return how many, the buffers of the retained ones among them, and the deleted messages.
        """

        def write(database: sqlite3.Connection) -> tuple[int, set[str], list[RemovedMessage]]:
            rows, size_bytes = [], 0
            for row in database.execute(_SOME, (topic, min(limit, ROWS_PER_TRANSACTION))):
                rows.append(row)
                size_bytes += len(row[-1])
                if size_bytes > 8 * READ_BYTES:
                    break
            removed = _delete(database, {row[0]: DropReason.DISCARDED for row in rows})
            if to is not None:
                removed = []
                database.executemany(_INSERT, [(row[0], to, *row[2:]) for row in rows])
            return len(rows), {buffer for _, _, buffer, *_, retain, _ in rows if retain}, removed

        return self._transact(write)

    def oldest(self, topic: bytes, limit: int) -> list[RejectedMessage]:
        """Return some of the `limit` oldest messages of a topic."""
        read = Read(topic, min(limit, ROWS_PER_TRANSACTION))
        return self._transact(lambda database: _read(database, read, ())[0])

    def listed(self, topic: bytes | None, *, after: int) -> list[ListedMessage]:
        """Return the next messages of a topic, or of all, whose ids are above `after`."""

        def read(database: sqlite3.Connection) -> list[ListedMessage]:
            messages, size_bytes = [], 0
            for row in database.execute(_LISTED, (after, topic, ROWS_PER_TRANSACTION)):
                messages.append(message := ListedMessage(*row))
                if (size_bytes := size_bytes + len(message.payload) + ROW_BYTES) >= READ_BYTES:
                    break
            return messages

        return self._transact(read)

    def read(
        self, reads: Sequence[Read], skipped: Collection[int]
    ) -> list[tuple[list[RejectedMessage], bool]]:
        """Return `Contents.messages` as `apply` does, without writing."""
        return self._transact(lambda database: [_read(database, read, skipped) for read in reads])

    def delete_damaged(self) -> None:
        """Delete the damaged files."""
        with storage_errors(self._path):
            for path in self._damaged:
                path.unlink(missing_ok=True)

    def _transact(self, work: Callable[[sqlite3.Connection], T]) -> T:
        with storage_errors(self._path):
            try:
                with transaction(self._connect()) as database:
                    return work(database)
            except sqlite3.DatabaseError as error:
                if getattr(error, "sqlite_errorcode", 0) & 0xFF not in _DAMAGED:
                    raise
                self._replace_damaged(str(error))
            with transaction(self._connect()) as database:
                return work(database)

    def _connect(self) -> sqlite3.Connection:
        if self._database is None:
            self._database = current_environment().open_database(self._path, _TABLES)
        return self._database

    def _replace_damaged(self, reason: str) -> None:
        self.close()
        names = (self._path.with_suffix(f".damaged{number or ''}") for number in count())
        damaged = self._path.replace(next(name for name in names if not name.exists()))
        self._damaged += (damaged,)
        self.replacements += 1
        _log.error(
            "the file of rejected messages is corrupt: it was renamed, and its messages will not be resent",
            extra={"file": str(damaged), "reason": reason},
        )


def _write(database: sqlite3.Connection, changes: Changes) -> None:
    rows = []
    for new in changes.added:
        size_bytes = ROW_BYTES + 2 * (len(new.topic) + len(new.buffer)) + len(new.payload)
        size_bytes += len(changes.reasons.get(new.id, ""))
        head = (new.id, new.topic, new.buffer, *new.position)
        rows.append((*head, 0, changes.elapsed_ns, size_bytes, new.qos, new.retain, new.payload))
    database.executemany(_INSERT, rows)
    database.executemany(_SET_REASON, changes.reasons.items())
    database.executemany(
        "UPDATE messages SET tries = tries + 1 WHERE id = ?", [(id_,) for id_ in changes.postponed]
    )
    for saved in changes.topics:
        values = (saved.topic, saved.reason, saved.since_ns, saved.is_held, saved.is_disruptive)
        database.execute("INSERT OR REPLACE INTO topics VALUES (?, ?, ?, ?, ?)", values)
        if saved.is_held:  # delivered in their original order
            database.execute("UPDATE messages SET tries = 0 WHERE topic = ? AND tries > 0", (saved.topic,))


def _has_record(database: sqlite3.Connection, record: RecordKey) -> bool:
    query = "SELECT 1 FROM messages WHERE buffer = ? AND epoch = ? AND seq = ? LIMIT 1"
    return database.execute(query, (record[0], *record[1])).fetchone() is not None


def _delete(database: sqlite3.Connection, reasons: Mapping[int, DropReason | None]) -> list[RemovedMessage]:
    """Delete the messages with these ids, and return those that existed."""
    removed = []
    for id_, reason in reasons.items():
        row = database.execute("SELECT buffer, epoch, seq FROM messages WHERE id = ?", (id_,)).fetchone()
        if row is not None:
            database.execute(_DELETE, (id_,))
            record = row[0], row[1:]
            removed.append(RemovedMessage(id_, record, not _has_record(database, record), reason))
    return removed


def _trim(
    database: sqlite3.Connection, changes: Changes, removed: list[RemovedMessage]
) -> list[tuple[bytes, str, int]]:
    """Delete the oldest messages that exceed their buffer, and add them to `removed`.

    Return topic, buffer and retain flag of each.
    """
    buffers, elapsed_ns = changes.buffers, changes.elapsed_ns
    reasons: dict[int, DropReason] = {}
    excess: dict[int, tuple[bytes, str, int]] = {}
    for name, used in database.execute("SELECT buffer, sum(size) FROM usage GROUP BY buffer").fetchall():
        buffer = buffers.get(name) or RejectedBuffer(name)
        if buffer.is_blocking or (changes.is_on_probation and name not in buffers):
            continue
        too_old = DropReason.EXPIRED if buffer.is_keep_configured else DropReason.TOO_OLD
        over_bytes = used - buffer.max_bytes
        for id_, topic, retain, stored_ns, size_bytes in database.execute(
            _OF_BUFFER, (name, ROWS_PER_TRANSACTION)
        ):
            if over_bytes <= 0 and elapsed_ns - stored_ns <= buffer.keep_ns:
                break
            reasons[id_] = DropReason.BUFFER_FULL if over_bytes > 0 else too_old
            over_bytes -= size_bytes
            excess[id_] = topic, name, retain
    removed += _delete(database, reasons)
    return list(excess.values())


def _contents(database: sqlite3.Connection) -> Contents:
    contents = Contents(dropped=database.execute("SELECT dropped FROM totals").fetchone()[0])
    for topic, buffer, messages, size_bytes in database.execute("SELECT * FROM usage"):
        count_before, size_before = contents.topics.get(topic, (0, 0))
        contents.topics[topic] = count_before + messages, size_before + size_bytes
        contents.buffers[buffer] = contents.buffers.get(buffer, 0) + size_bytes
    query = "SELECT epoch, seq FROM messages WHERE buffer = ? ORDER BY epoch, seq LIMIT 1"
    contents.oldest = min(
        (database.execute(query, (name,)).fetchone() for name in contents.buffers), default=None
    )
    return contents


def _read(
    database: sqlite3.Connection, read: Read, skipped: Collection[int]
) -> tuple[list[RejectedMessage], bool]:
    """Return the next messages of a topic, and whether there are no more."""
    messages: list[RejectedMessage] = []
    size_bytes = 0
    for id_, payload, qos, retain, buffer, epoch, seq in database.execute(
        _NEWEST if read.is_newest else _OLDEST, (read.topic,)
    ):
        if id_ in skipped:
            continue
        if len(messages) >= read.count or size_bytes >= READ_BYTES:
            return messages, False
        size_bytes += len(payload)
        messages.append(RejectedMessage(id_, read.topic, payload, qos, bool(retain), buffer, (epoch, seq)))
    return messages, True
