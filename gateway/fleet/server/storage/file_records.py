"""The fleet's records on a gateway without a cluster: a SQLite file in its state directory."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, closing
from pathlib import Path
from sqlite3 import Connection
from typing import Final

from gateway.aio.tasks.threads import Worker
from gateway.disk.database import open_database, storage_errors, transaction

_TABLES: Final = (
    "CREATE TABLE IF NOT EXISTS records (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID"
)


class FileRecords:
    """The `ExclusiveRecordStore` implementation that uses a SQLite file. Open it with `file_records`."""

    is_owner: Final = True  # no other server uses this file

    def __init__(self, path: Path, database: Connection, worker: Worker) -> None:
        self._path: Final = path
        self._database: Final = database
        self._worker: Final = worker

    async def load(self, prefix: str) -> Mapping[str, bytes]:
        """Return all records whose key starts with `prefix`."""
        query = "SELECT key, value FROM records WHERE key >= ? AND key < ?"
        bounds = (prefix, prefix + "\U0010ffff")
        with storage_errors(self._path):
            return await self._worker.run(lambda: dict(self._database.execute(query, bounds)))

    async def write(self, records: Mapping[str, bytes | None]) -> None:
        """Write records in one transaction. A value of None deletes the record."""
        with storage_errors(self._path):
            await self._worker.run(lambda: self._write(records))

    def _write(self, records: Mapping[str, bytes | None]) -> None:
        with transaction(self._database) as database:
            for key, value in records.items():
                if value is None:
                    database.execute("DELETE FROM records WHERE key = ?", (key,))
                else:
                    database.execute("INSERT OR REPLACE INTO records VALUES (?, ?)", (key, value))


@asynccontextmanager
async def file_records(path: Path) -> AsyncIterator[FileRecords]:
    """Open the record file, creating it if it is missing. Raises `StorageError`."""
    with storage_errors(path):
        database = open_database(path, _TABLES)
    with closing(database), closing(Worker("fleet-records")) as worker:
        yield FileRecords(path, database, worker)
