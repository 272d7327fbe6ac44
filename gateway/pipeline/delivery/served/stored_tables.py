"""The file with the tables of served addresses that still matter."""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Iterable
from typing import Final, TypeVar

import msgspec
from msgspec.structs import replace

from gateway.core.changes.address_moves import EarlierTable
from gateway.core.changes.served_table import ServedTable
from gateway.core.changes.undoing import as_restored, follow_version
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.record import Position

T = TypeVar("T")

VERSION: Final = 1


class Reference(msgspec.Struct, frozen=True):
    """A table with which the next one is compared."""

    table: str  # its digest
    held: dict[str, tuple[int, ...]] = {}  # the rows that are out of service, by link name


class Period(msgspec.Struct, frozen=True):
    """The table under which records were accepted, from after `start` to the start of the next period."""

    start: Position
    reference: Reference
    servers: dict[str, str]  # link names, by the key in the names of their streams


class ClientAddress(msgspec.Struct, frozen=True):
    """What is known of a network address for which a client group's events wait."""

    connected_s: int = 0
    kept_hours: int = 0  # since another address replaced it


class StoredTables(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file. Tables stay compressed in memory too, because they are rarely needed."""

    version: int = VERSION
    site_version: str = ""  # `served_version` of the last reference
    tables: dict[str, bytes] = {}  # by digest; the empty table has the empty digest
    # the last one without held rows or provisional uids, and later ones
    references: tuple[Reference, ...] = ()
    confirmed: tuple[Reference, ...] = ()  # on probation: the references to which a rollback returns
    periods: tuple[Period, ...] = ()
    ordered_until: Position = (0, 0)  # as in `ServerFeed`
    clients: dict[str, dict[str, ClientAddress]] = {}  # by stream and host; the newest host is last

    def table(self, digest: str) -> ServedTable:
        """Decode a table. An unknown one is empty."""
        data = self.tables.get(digest)
        return msgspec.msgpack.decode(zlib.decompress(data), type=ServedTable) if data else ServedTable()

    def earlier(self, references: Iterable[Reference]) -> list[EarlierTable]:
        """Decode the tables of references."""
        return [EarlierTable(self.table(item.table), item.held) for item in references]

    def tables_after(self, digest: str) -> list[EarlierTable]:
        """Return the tables of the periods since a table was last active, or none if that is unknown."""
        references, trail = [period.reference for period in self.periods], list[str]()
        undoes = [follow_version(trail, reference.table) for reference in references]
        ends = [end for end, reference in enumerate(references, 1) if reference.table == digest]
        start = max(ends, default=len(references))
        return [
            EarlierTable(replace(table, outline=as_restored(table.outline)) if is_undo else table, held)
            for (table, held), is_undo in zip(self.earlier(references[start:]), undoes[start:], strict=True)
        ]

    def tables_undone(self, digest: str) -> list[EarlierTable]:
        """Return the tables before a table was last active, from the first to which a change has returned."""
        references = [period.reference for period in self.periods]
        digests = [reference.table for reference in references]
        end = max((index for index, item in enumerate(digests) if item == digest), default=0)
        later = set(digests[end + 1 :])
        start = next((index for index, item in enumerate(digests[:end]) if item in later), end)
        return self.earlier(references[start:end])

    def references_for(self, digest: str) -> tuple[Reference, ...]:
        """Return the references for a new table. A rollback is compared with the confirmed ones."""
        return self.confirmed if self.confirmed and self.confirmed[-1].table == digest else self.references


def pack(table: ServedTable) -> tuple[str, bytes]:
    """Return the digest and the stored form of a table."""
    if not table.servers:
        return "", b""
    data = msgspec.msgpack.encode(table)
    return hashlib.sha256(data).hexdigest()[:16], zlib.compress(data, 1)


class _Versioned(msgspec.Struct):
    version: int


def read_versioned(file: AtomicFile, kind: type[T]) -> T | None:
    """Decode a file of this package, or return None if it does not exist. Raises `StorageError`."""
    body = file.read()
    if body is None:
        return None
    try:
        if (version := msgspec.json.decode(body, type=_Versioned).version) > VERSION:
            raise StorageError(f"{file.path}: found version {version}, expected {VERSION}")
        return msgspec.json.decode(body, type=kind)
    except msgspec.MsgspecError as error:
        raise StorageError(f"{file.path}: has an incompatible format: {error}") from error
