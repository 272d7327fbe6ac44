"""Stores what the `python` steps of edits have made of documents, for as long as their records.

A function may give another result each time, but a receiver must get one version under one ID.
"""

from __future__ import annotations

import hashlib
import zlib
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.plugin_calls.protocol import Reply
from gateway.config.plugin_files.names import PluginFunction
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.storage.side_database import Gaps, SideDatabase

FILE_NAME: Final = "steps.db"
VERSION: Final = 1
_TABLES: Final = """
CREATE TABLE results (epoch, number, input, at_epoch, at_number, reply,
  PRIMARY KEY (epoch, number, input, at_epoch, at_number)) WITHOUT ROWID;
"""
_WINDOW_BYTES: Final = 1 << 15


class StepResults:
    """The replies of functions, by document, record and input. Methods block, and raise `StorageError`."""

    def __init__(self, directory: Path) -> None:
        self._database: Final = SideDatabase(
            directory / FILE_NAME, _TABLES, version=VERSION, survives_power_cuts=True
        )

    def find(
        self, stored: StoredDocument, destination: str, function: PluginFunction, data: bytes
    ) -> tuple[Position, Reply] | None:
        """Return the latest reply for a document, and the record that it was for."""
        query = (
            "SELECT at_epoch, at_number, reply FROM results WHERE epoch = ? AND number = ? AND input = ?"
            " ORDER BY at_epoch DESC, at_number DESC"
        )
        key = *stored.id, _input_key(destination, function, data)
        if not self._database.exists():
            return None
        row = self._database.run(lambda database: database.execute(query, key).fetchone())
        if row is None:
            return None
        encoded = zlib.decompressobj(zdict=data[:_WINDOW_BYTES]).decompress(row[2])
        return (row[0], row[1]), msgspec.msgpack.decode(encoded, type=Reply)

    def add(
        self, stored: StoredDocument, destination: str, function: PluginFunction, data: bytes, reply: Reply
    ) -> None:
        """Store a reply durably. With the input as the dictionary, a small change takes few bytes."""
        compressor = zlib.compressobj(1, zdict=data[:_WINDOW_BYTES])
        packed = compressor.compress(msgspec.msgpack.encode(reply)) + compressor.flush()
        row = *stored.id, _input_key(destination, function, data), *stored.position, packed
        statement = "INSERT OR REPLACE INTO results VALUES (?, ?, ?, ?, ?, ?)"
        self._database.run(lambda database: database.execute(statement, row))

    def prune(self, gaps: Gaps) -> None:
        """Delete the replies for records that retention has deleted."""
        statement = (
            "DELETE FROM results WHERE (at_epoch, at_number) > (?, ?) AND (at_epoch, at_number) <= (?, ?)"
        )
        if self._database.exists():
            self._database.run(lambda database: database.executemany(statement, gaps))
            self._database.erase_deleted()

    def close(self) -> None:
        """Close the file."""
        self._database.close()


def _input_key(destination: str, function: PluginFunction, data: bytes) -> bytes:
    digest = hashlib.sha256(f"{destination} {function} ".encode())
    digest.update(data)
    return digest.digest()[:16]
