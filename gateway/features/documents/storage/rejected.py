"""Stores the latest messages that each source has rejected, so that an integrator can see why.

They contain patient data. A flood of them costs one write a second.
"""

from __future__ import annotations

import sqlite3
from collections import defaultdict, deque
from pathlib import Path
from typing import Final, NamedTuple

from gateway.features.documents.storage.side_database import SideDatabase

FILE_NAME: Final = "rejected.db"
VERSION: Final = 1
# Limit (Documents): Rejected messages that are stored for each source.
# Beyond: The oldest is deleted.
MESSAGES_MAX: Final = 50
# Limit (Documents): Bytes stored of one rejected message, and of its acknowledgement.
# Beyond: The rest is omitted.
MESSAGE_BYTES_MAX: Final = 16 << 10
_TABLES: Final = "CREATE TABLE rejected (source, time, sender, reason, size, content, acknowledgement);"


class StoredRejection(NamedTuple):
    """A rejected message. `content` is its start, and is empty if it was not read."""

    source: str
    time_ns: int
    sender: str
    reason: str
    size_bytes: int
    content: bytes
    acknowledgement: bytes


class RejectedStore:
    """The rejected messages of all sources. Call the blocking methods on one thread."""

    def __init__(self, directory: Path) -> None:
        self._database: Final = SideDatabase(
            directory / FILE_NAME, _TABLES, version=VERSION, survives_power_cuts=False
        )
        self._buffers: Final[dict[str, deque[StoredRejection]]] = defaultdict(
            lambda: deque(maxlen=MESSAGES_MAX)
        )
        self._oldest_ns: int | None = 0  # of the stored messages; 0 until the file has been read

    def add(self, rejection: StoredRejection) -> None:
        """Buffer a message. This does no I/O."""
        self._buffers[rejection.source].append(
            rejection._replace(
                reason=rejection.reason[:MESSAGE_BYTES_MAX].encode(errors="replace").decode(),
                content=rejection.content[:MESSAGE_BYTES_MAX],
                acknowledgement=rejection.acknowledgement[:MESSAGE_BYTES_MAX],
            )
        )

    def is_due(self, since_ns: int) -> bool:
        """Return whether `maintain` has anything to do."""
        return any(self._buffers.values()) or (self._oldest_ns is not None and self._oldest_ns < since_ns)

    def maintain(self, since_ns: int) -> None:
        """Write the buffer, and delete what is older than `since_ns`. Blocks. Raises `StorageError`."""
        batches = {source: buffer.copy() for source, buffer in self._buffers.copy().items() if buffer}

        def write(database: sqlite3.Connection) -> tuple[int, int | None]:
            deleted = 0
            for source, batch in batches.items():
                database.executemany("INSERT INTO rejected VALUES (?, ?, ?, ?, ?, ?, ?)", batch)
                deleted += database.execute(
                    "DELETE FROM rejected WHERE rowid IN"
                    " (SELECT rowid FROM rejected WHERE source = ? ORDER BY rowid DESC LIMIT -1 OFFSET ?)",
                    (source, MESSAGES_MAX),
                ).rowcount
            deleted += database.execute("DELETE FROM rejected WHERE time < ?", (since_ns,)).rowcount
            return deleted, database.execute("SELECT min(time) FROM rejected").fetchone()[0]

        if not batches and not self._database.exists():
            self._oldest_ns = None
            return
        deleted, self._oldest_ns = self._database.run(write)
        for source, batch in batches.items():
            buffer, written = self._buffers[source], set(map(id, batch))
            while buffer and id(buffer[0]) in written:
                buffer.popleft()
        if deleted:
            self._database.erase_deleted()

    def read(self, since_ns: int) -> list[StoredRejection]:
        """Return the messages since a time, newest first. Blocks. Raises `StorageError`."""
        self.maintain(since_ns)
        if not self._database.exists():
            return []
        query = "SELECT * FROM rejected ORDER BY time DESC, rowid DESC"
        return [StoredRejection(*row) for row in self._database.run(lambda db: db.execute(query).fetchall())]

    def close(self) -> None:
        """Write the buffer and close the file. Blocks. Raises `StorageError`."""
        try:
            if any(self._buffers.values()):
                self.maintain(0)
        finally:
            self._database.close()
