"""Stores the responses of receivers, and the deliveries without effect, for as long as their documents.

Responses may quote patient data. They are buffered and written in batches, so that forwarding stays cheap.
"""

from __future__ import annotations

import logging
import sqlite3
import threading
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.tasks.threads import Worker
from gateway.core.errors import StorageError
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.storage.side_database import Gaps, SideDatabase

_log = logging.getLogger("gateway.documents")

FILE_NAME: Final = "responses.db"
VERSION: Final = 1
# Limit (Documents): Bytes stored of one response from a receiver.
# Beyond: The response is truncated, and ends with its full length.
RESPONSE_BYTES_MAX: Final = 1 << 20
# Limit (Documents): Bytes of responses that are waiting to be written to disk.
# Beyond: Further responses are not stored, and their number is logged.
BUFFERED_BYTES_MAX: Final = 16 << 20
# Limit (Documents): Responses shown for one document at one destination.
# Beyond: The newest are shown, with the number of the others.
SHOWN_MAX: Final = 20
SENDER: Final = ""  # in place of a destination, for the gateway's acknowledgements
_SHARE: Final = 4  # responses may use this fraction of the documents' size limit, in addition to it
_ROW_BYTES: Final = 200  # memory of a buffered row without its text
_TABLES: Final = """
CREATE TABLE responses (epoch, number, destination, time, text);
CREATE INDEX responses_of_document ON responses (epoch, number);
CREATE TABLE no_effects (serial INTEGER PRIMARY KEY AUTOINCREMENT, epoch, number, destination, at_epoch,
  at_number, reason);
CREATE TABLE copies (epoch, number, at_epoch, at_number, PRIMARY KEY (epoch, number)) WITHOUT ROWID;
"""
_HAS_NO_COPY: Final = "NOT EXISTS (SELECT 1 FROM copies c WHERE c.epoch = r.epoch AND c.number = r.number)"
_ADD_RESPONSE: Final = "INSERT INTO responses VALUES (?, ?, ?, ?, ?)"
_ADD_NO_EFFECT: Final = "INSERT INTO no_effects VALUES (NULL, ?, ?, ?, ?, ?, ?)"
_ADD_COPY: Final = "INSERT OR REPLACE INTO copies VALUES (?, ?, ?, ?)"


class NoEffect(NamedTuple):
    """A delivery without effect. `epoch` and `number` are the position of the delivered record."""

    serial: int
    epoch: int
    number: int
    destination: str
    reason: str


class StoredResponse(NamedTuple):
    """One response to a document."""

    destination: str
    time_ns: int
    text: str


class ResponseStore:
    """The responses to all documents. The `add` methods do no I/O, and may run on any thread."""

    def __init__(self, directory: Path) -> None:
        self._database: Final = SideDatabase(
            directory / FILE_NAME, _TABLES, version=VERSION, survives_power_cuts=True
        )
        self._worker: Final = Worker("documents-responses")
        self._buffer_lock: Final = threading.Lock()
        self._write_lock: Final = threading.Lock()
        self._buffer: Final[dict[str, list[tuple[object, ...]]]] = {  # by statement
            statement: [] for statement in (_ADD_RESPONSE, _ADD_NO_EFFECT, _ADD_COPY)
        }
        self._buffered_bytes = 0
        self._dropped = 0
        self._pruned: Gaps = ()
        self.error = ""  # why the last write failed

    def add(self, document: Position, destination: str, text: str, *, time_ns: int) -> None:
        """Record a response to the document with this ID."""
        data = text.encode(errors="replace")
        if len(data) > RESPONSE_BYTES_MAX:
            data = data[:RESPONSE_BYTES_MAX] + f"… ({len(data)} bytes)".encode()
        self._add(_ADD_RESPONSE, (*document, destination, time_ns, data), len(data))

    def add_acknowledgement(self, document: Position, data: bytes, *, time_ns: int) -> None:
        """Record the gateway's own response to the sender of a document."""
        data = data[:RESPONSE_BYTES_MAX]
        self._add(_ADD_RESPONSE, (*document, SENDER, time_ns, data), len(data))

    def add_no_effect(self, document: Position, destination: str, reason: str, *, record: Position) -> None:
        """Record that the delivery of one record of a document changed nothing."""
        self._add(_ADD_NO_EFFECT, (*document, destination, *record, reason))

    def add_record(self, stored: StoredDocument, _queues: object) -> None:
        """Observe a new record. A document that is dead-lettered or resent outlives its first one."""
        if stored.origin is not None:
            self._add(_ADD_COPY, (*stored.origin, *stored.position))

    def _add(self, statement: str, row: tuple[object, ...], text_bytes: int = 0) -> None:
        with self._buffer_lock:
            if self._buffered_bytes >= BUFFERED_BYTES_MAX:
                self._dropped += 1
                return
            self._buffered_bytes += _ROW_BYTES + text_bytes
            self._buffer[statement].append(row)

    @property
    def warnings(self) -> tuple[str, ...]:
        """The warnings for the gateway's status."""
        effect = "responses are not stored, and documents without effect may be listed as delivered"
        return (f"{effect}: {self.error}",) if self.error else ()

    async def settle(self, *, is_rejected: bool) -> None:
        """Write the buffer if it explains an outcome other than `delivered`, or is filling up.

        Call this before a delivery is completed. A failure sets `error`, and `maintain` retries.
        """
        is_due = is_rejected or self._buffer[_ADD_NO_EFFECT] or self._buffered_bytes > BUFFERED_BYTES_MAX // 2
        if is_due and self._buffered_bytes and not self.error:
            await self._worker.run(self._flush)

    async def maintain(self, gaps: Gaps, documents_bytes_max: int) -> None:
        """Write the buffer and apply the limits. Call this every second."""
        if self._buffered_bytes or self.error or gaps != self._pruned:
            await self._worker.run(lambda: self._flush((gaps, documents_bytes_max // _SHARE)))

    def read(self, document: Position) -> tuple[list[StoredResponse], int]:
        """Return a document's responses, oldest first, and how many are omitted.

        Blocks. Raises `StorageError`.
        """

        def select(database: sqlite3.Connection) -> tuple[list[StoredResponse], int]:
            own = "FROM responses WHERE epoch = ? AND number = ?"
            rows = database.execute(
                "SELECT destination, time, text FROM responses WHERE rowid IN (SELECT id FROM"  # noqa: S608
                " (SELECT rowid AS id, row_number() OVER (PARTITION BY destination ORDER BY rowid DESC)"
                f" AS age {own}) WHERE age <= ?) ORDER BY rowid",
                (*document, SHOWN_MAX),
            )
            shown = [StoredResponse(name, at_ns, data.decode(errors="replace")) for name, at_ns, data in rows]
            return shown, database.execute(f"SELECT count(*) {own}", document).fetchone()[0] - len(shown)

        self._flush()
        return self._database.run(select) if self._database.exists() else ([], 0)

    def no_effects(self, after: int) -> list[NoEffect]:
        """Return the next deliveries without effect after a serial number. Blocks.

        A failure sets `error`, because operators need the list of documents most when the disk is full.
        """
        query = (
            "SELECT serial, at_epoch, at_number, destination, reason FROM no_effects WHERE serial > ?"
            " ORDER BY serial LIMIT 1000"
        )
        try:
            if self._database.exists():
                rows = self._database.run(lambda database: database.execute(query, (after,)).fetchall())
                return [NoEffect(*row) for row in rows]
        except StorageError as error:
            self._fail(error)
        return []

    def close(self) -> None:
        """Write the buffer and close the file. Blocks."""
        self._worker.close()
        self._flush()
        self._database.close()

    def _flush(self, limits: tuple[Gaps, int] | None = None) -> None:
        with self._write_lock:
            with self._buffer_lock:
                batch = {statement: rows.copy() for statement, rows in self._buffer.items()}
                size_bytes, dropped = self._buffered_bytes, self._dropped

            def write(database: sqlite3.Connection) -> None:
                for statement, rows in batch.items():
                    database.executemany(statement, rows)
                if limits is not None:
                    _prune(database, () if limits[0] == self._pruned else limits[0])
                    _evict(database, limits[1])

            try:
                if size_bytes or self._database.exists():
                    self._database.run(write)
                    self._release(batch, size_bytes, dropped)
                    if limits is not None and limits[0] != self._pruned:
                        self._database.erase_deleted()
            except StorageError as error:
                self._fail(error)
                return
            self.error, self._pruned = "", self._pruned if limits is None else limits[0]

    def _release(self, batch: dict[str, list[tuple[object, ...]]], size_bytes: int, dropped: int) -> None:
        """Remove a written batch from the buffer."""
        with self._buffer_lock:
            for statement, rows in batch.items():
                del self._buffer[statement][: len(rows)]
            self._buffered_bytes -= size_bytes
            self._dropped -= dropped
        if dropped:
            _log.warning("responses of receivers were not stored", extra={"count": dropped})

    def _fail(self, error: StorageError) -> None:
        if not self.error:
            _log.warning("cannot store the responses of receivers", extra={"reason": str(error)})
        self.error = str(error)


def _prune(database: sqlite3.Connection, gaps: Gaps) -> None:
    """Delete the rows of documents that have no record left."""
    in_gap = "(at_epoch, at_number) > (?, ?) AND (at_epoch, at_number) <= (?, ?)"
    database.executemany(f"DELETE FROM copies WHERE {in_gap}", gaps)  # noqa: S608 - constant SQL
    is_gone = f"(epoch, number) > (?, ?) AND (epoch, number) <= (?, ?) AND {_HAS_NO_COPY}"
    for table in ("responses", "no_effects"):
        database.executemany(f"DELETE FROM {table} AS r WHERE {is_gone}", gaps)  # noqa: S608 - constant SQL


def _evict(database: sqlite3.Connection, max_bytes: int) -> None:
    """Delete the oldest responses above the size limit. Those of dead-lettered documents go last."""
    used = (
        "SELECT (page_count - freelist_count) * page_size"
        " FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
    )
    for condition in (_HAS_NO_COPY, "1"):
        oldest = f"SELECT rowid FROM responses r WHERE {condition} ORDER BY rowid LIMIT 20"  # noqa: S608
        while database.execute(used).fetchone()[0] > max(max_bytes, 2 * RESPONSE_BYTES_MAX):
            if not database.execute(f"DELETE FROM responses WHERE rowid IN ({oldest})").rowcount:  # noqa: S608
                break
