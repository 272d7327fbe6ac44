"""The resource store of the gateway's FHIR server: a small database in the state directory.

A client's write is first recorded in the `writes` table, then becomes a document, and is then served. After a
crash, the remaining steps run at the next start, so no resource is served without being forwarded, or the
reverse.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.resource import Resource, read_json, write_json, write_sorted
from drivers.fhir.patient_types import PATIENT_TYPES
from drivers.fhir.server.queries import Condition, Cursor, Order, Query
from drivers.fhir.server.search_parameters import PARAMETERS, index_rows
from gateway.disk.database import open_database, storage_errors, transaction
from gateway.pipeline.translate.payload import rfc3339

FILE: Final = "resources.sqlite"
KEEP_NS: Final = 30 * 86_400 * 1_000_000_000
SIZE_MAX: Final = 1 << 30
PAGE_BYTES_MAX: Final = 16 << 20  # per page of search results; a page always has at least one resource
PRUNE_EVERY: Final = 500  # number of writes between prunings
_SERVER_META: Final = frozenset({"versionId", "lastUpdated"})  # elements of meta that the store sets itself
_TABLES: Final = """
CREATE TABLE IF NOT EXISTS resources (
  number INTEGER PRIMARY KEY AUTOINCREMENT, type TEXT NOT NULL, id TEXT NOT NULL, version INTEGER NOT NULL,
  updated_ns INTEGER NOT NULL, size INTEGER NOT NULL, content BLOB NOT NULL, UNIQUE (type, id));
CREATE TABLE IF NOT EXISTS indexed (
  number INTEGER NOT NULL, name TEXT NOT NULL, system TEXT NOT NULL, value TEXT NOT NULL,
  low INTEGER NOT NULL, high INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS indexed_value ON indexed (name, value, number);
CREATE INDEX IF NOT EXISTS indexed_time ON indexed (name, low, high, number);
CREATE INDEX IF NOT EXISTS indexed_number ON indexed (number);
CREATE INDEX IF NOT EXISTS resources_updated ON resources (updated_ns);
CREATE TABLE IF NOT EXISTS writes (
  number INTEGER PRIMARY KEY AUTOINCREMENT, sender TEXT NOT NULL, content BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS limits (keep_ns INTEGER NOT NULL, size_max INTEGER NOT NULL);
"""
_INSERT: Final = (
    "INSERT INTO resources (version, updated_ns, size, content, type, id) VALUES (?, ?, ?, ?, ?, ?)"
)
_UPDATE: Final = """
UPDATE resources SET version = ?, updated_ns = ?, size = ?, content = ? WHERE type = ? AND id = ?
"""
# A write that is finished late is served with that time. Its document's time is kept until the next version.
_INDEX_SENT: Final = (
    "INSERT INTO indexed SELECT number, ':sent', '', ?, 0, 0 FROM resources WHERE type = ? AND id = ?"
)
_SENT: Final = """
SELECT value FROM resources JOIN indexed INDEXED BY indexed_number USING (number)
WHERE type = ? AND id = ? AND name = ':sent'
"""

# These stay true without being sent again. A patient who is served without them seems to have no allergies.
_LASTING: Final = ", ".join(
    f"'{name}'" for name, type_ in PATIENT_TYPES.items() if type_.is_chart_entry and not type_.visit
)
# They and the Patient expire only when the patient has no recent change and no recent or future appointment.
# A Location is written only once, and stays while anything refers to it.
_EXPIRED: Final = f"""
WITH old AS (
  SELECT number, CASE WHEN type = 'Patient' THEN id WHEN type IN ({_LASTING}) THEN (
    SELECT value FROM indexed i INDEXED BY indexed_number
    WHERE i.number = r.number AND name = 'patient' AND system = 'Patient') END AS patient
  FROM resources r WHERE updated_ns < :since AND NOT (type = 'Location' AND EXISTS (
    SELECT 1 FROM indexed i INDEXED BY indexed_value
    WHERE i.name IN ('location', 'partof') AND i.value = r.id AND i.system = 'Location')))
SELECT number FROM old WHERE patient IS NULL OR NOT (
  EXISTS (SELECT 1 FROM resources WHERE type = 'Patient' AND id = old.patient AND updated_ns >= :since)
  OR EXISTS (
    SELECT 1 FROM indexed i INDEXED BY indexed_value CROSS JOIN resources r ON r.number = i.number
    WHERE i.name = 'patient' AND i.value = old.patient AND i.system = 'Patient' AND (
      r.updated_ns >= :since OR r.type = 'Appointment' AND EXISTS (
        SELECT 1 FROM indexed d INDEXED BY indexed_number
        WHERE d.number = r.number AND d.name = 'date' AND d.high > :since))))
"""  # noqa: S608 - only constants are inserted
_OLDEST: Final = f"""
SELECT number, size FROM resources ORDER BY type IN ('Patient', 'Location', {_LASTING}), updated_ns, number
"""  # noqa: S608 - only constants are inserted


class StoredResource(NamedTuple):
    """A resource as it is stored and served."""

    type: str
    id: str
    version: int
    updated_ns: int
    content: bytes

    @property
    def name(self) -> str:
        """The relative URL, such as `Patient/1`."""
        return f"{self.type}/{self.id}"


class Page(NamedTuple):
    """One page of search results. `total` counts all pages, as of the time of the first page."""

    resources: tuple[StoredResource, ...]
    total: int
    following: Cursor | None


class ResourceStore:
    """SQLite store of resources, for use from one thread.

    Every method blocks and may raise `StorageError`.
    """

    def __init__(self, folder: Path) -> None:
        """Open the store in `folder` of the state directory, creating the database file if it is missing."""
        self._path: Final = folder / FILE
        self._writes_since_prune = 0
        with storage_errors(self._path):
            self._database: Final = open_database(self._path, _TABLES)

    def close(self) -> None:
        """Close the database."""
        self._database.close()

    def set_limits(self, *, keep_ns: int, size_max: int, may_lower: bool = True) -> None:
        """Set the retention time and the maximum total size of resources."""
        with self._change():
            stored = self._database.execute("SELECT * FROM limits").fetchone()
            if stored and not may_lower:
                keep_ns, size_max = max(keep_ns, stored[0]), max(size_max, stored[1])
            self._database.execute("DELETE FROM limits")
            self._database.execute("INSERT INTO limits VALUES (?, ?)", (keep_ns, size_max))

    # Reading

    def get(self, type_: str, id_: str) -> StoredResource | None:
        """Return a resource by type and id, or None if it does not exist."""
        with storage_errors(self._path):
            row = self._database.execute(
                "SELECT type, id, version, updated_ns, content FROM resources WHERE type = ? AND id = ?",
                (type_, id_),
            ).fetchone()
        return None if row is None else StoredResource(*row)

    def document_time(self, stored: StoredResource) -> str:
        """Return `lastUpdated` as the document has it that wrote a resource."""
        with storage_errors(self._path):
            row = self._database.execute(_SENT, (stored.type, stored.id)).fetchone()
        return str(row[0]) if row else instant(stored.updated_ns)

    def search(self, query: Query) -> Page:
        """Return one page of results.

        Paging stays consistent, because resources added meanwhile are excluded.
        """
        with storage_errors(self._path):
            return self._search(query)

    def _search(self, query: Query) -> Page:
        cursor, order = query.cursor, query.order
        until = cursor.until if cursor else self._last()
        conditions = [
            Condition("r.type = ?", (query.type,)),
            Condition("r.number <= ?", (until,)),
            *query.conditions,
        ]
        (total,) = next(self._select("count(*)", conditions, ""))
        if query.is_count_wanted:
            return Page((), total, None)
        if cursor is not None:
            conditions.append(_after_cursor(order, cursor))
        key, direction = order.key or "r.number", "DESC" if order.is_falling else "ASC"
        rows = self._select(
            f"r.type, r.id, r.version, r.updated_ns, r.content, r.number, {key}",
            conditions,
            f"ORDER BY {key} {direction}, r.number {direction} LIMIT {query.page_size + 1}",
        )
        page_rows: list[tuple[Any, ...]] = []
        following, bytes_left = None, PAGE_BYTES_MAX
        for row in rows:
            bytes_left -= len(row[4])
            if not page_rows or (len(page_rows) < query.page_size and bytes_left >= 0):
                page_rows.append(row)
                continue
            *_, number, last = page_rows[-1]
            following = Cursor(until, number, last if order.key else None)
            break
        return Page(tuple(StoredResource(*row[:5]) for row in page_rows), total, following)

    def _select(self, columns: str, conditions: Sequence[Condition], end: str) -> Iterator[tuple[Any, ...]]:
        where_clause = " AND ".join(f"({condition.sql})" for condition in conditions)
        values = [value for condition in conditions for value in condition.values]
        return self._database.execute(
            # trusted SQL, bound values
            f"SELECT {columns} FROM resources r WHERE {where_clause} {end}",  # noqa: S608
            values,
        )

    def _last(self) -> int:
        number = self._database.execute("SELECT max(number) FROM resources").fetchone()[0]
        return int(number or 0)

    # Writing

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Lock out other writers, so that data read in the transaction is still current when
        it is replaced.
        """
        with self._change():
            yield

    def put(self, resources: Sequence[Resource], now_ns: int) -> list[StoredResource]:
        """Store resources atomically.

        Each must have an id. A resource whose content is unchanged keeps its version.
        """
        with self._change():
            results = [self._put(resource, now_ns) for resource in resources]
            self._prune(len(results), now_ns)
        return results

    def _put(self, resource: Resource, now_ns: int) -> StoredResource:
        type_, id_ = resource["resourceType"], resource["id"]
        before = self.get(type_, id_)
        if before is not None and comparable_content(read_json(before.content)) == comparable_content(
            resource
        ):
            return before
        version = 1 if before is None else before.version + 1
        versioned = _with_meta(resource, version, now_ns)
        stored = StoredResource(type_, id_, version, now_ns, write_json(versioned))
        row = (version, now_ns, len(stored.content), stored.content, type_, id_)
        self._database.execute(_INSERT if before is None else _UPDATE, row)
        (number,) = self._database.execute(
            "SELECT number FROM resources WHERE type = ? AND id = ?", (type_, id_)
        ).fetchone()
        self._database.execute("DELETE FROM indexed WHERE number = ?", (number,))
        self._database.executemany(
            "INSERT INTO indexed VALUES (?, ?, ?, ?, ?, ?)",
            ((number, *index_row) for index_row in dict.fromkeys(index_rows(versioned))),
        )
        return stored

    def remove_old(self, now_ns: int) -> None:
        """Delete the resources whose retention time has expired."""
        with self._change():
            self._remove_old(now_ns)

    def _remove_old(self, now_ns: int) -> None:
        keep_ns, _ = self._limits()
        self._remove(self._database.execute(_EXPIRED, {"since": now_ns - keep_ns}).fetchall())

    def _remove(self, numbers: Sequence[tuple[int]]) -> None:
        self._database.executemany("DELETE FROM indexed WHERE number = ?", numbers)
        self._database.executemany("DELETE FROM resources WHERE number = ?", numbers)

    def _limits(self) -> tuple[int, int]:
        """Return the retention time in ns and the maximum total size in bytes."""
        return self._database.execute("SELECT * FROM limits").fetchone() or (KEEP_NS, SIZE_MAX)

    def _prune(self, added: int, now_ns: int) -> None:
        """After every `PRUNE_EVERY` writes, delete expired resources, then the oldest ones if the size limit
        is exceeded.
        """
        self._writes_since_prune += added
        if self._writes_since_prune < PRUNE_EVERY:
            return
        self._writes_since_prune = 0
        self._remove_old(now_ns)
        _, size_max = self._limits()
        size = self._database.execute("SELECT coalesce(sum(size), 0) FROM resources").fetchone()[0]
        if size > size_max:
            rows = self._database.execute(_OLDEST)
            evicted = []
            for number, row_size in rows:
                if size <= size_max * 0.9:
                    break
                evicted.append((number,))
                size -= row_size
            self._remove(evicted)

    # Pending writes from clients

    def record_pending(self, data: bytes, sender: str, *, trial: Resource | None = None) -> int:
        """Record a pending write before it is forwarded, and return its number.

        `trial` is stored and rolled back first, so that any error is raised now rather than too late in
        `finish_pending`.
        """
        with self._change():
            if trial is not None:
                self._database.execute("SAVEPOINT trial")
                self._put(trial, 0)
                self._database.execute("ROLLBACK TO trial")
            done = self._database.execute(
                "INSERT INTO writes (sender, content) VALUES (?, ?)", (sender, data)
            )
            return int(done.lastrowid or 0)

    def pending_writes(self) -> list[tuple[int, str, bytes]]:
        """Return (number, sender, resource) for each pending write that a crash interrupted."""
        with storage_errors(self._path):
            return self._database.execute(
                "SELECT number, sender, content FROM writes ORDER BY number"
            ).fetchall()

    def finish_pending(self, number: int, resource: Resource | None, now_ns: int) -> StoredResource | None:
        """Finish a pending write by storing its resource, or discard the write if `resource` is None."""
        with self._change():
            stored = None if resource is None else self._put(resource, now_ns)
            sent = (resource or {}).get("meta", {}).get("lastUpdated")
            if stored and stored.updated_ns == now_ns and sent not in {None, instant(now_ns)}:
                self._database.execute(_INDEX_SENT, (sent, stored.type, stored.id))
            self._prune(1, now_ns)
            self._database.execute("DELETE FROM writes WHERE number = ?", (number,))
        return stored

    @contextmanager
    def _change(self) -> Iterator[None]:
        """Run a transaction, or join the one that is open."""
        if self._database.in_transaction:
            yield
            return
        with storage_errors(self._path), transaction(self._database):
            yield


def new_id() -> str:
    """Return a new random resource id."""
    return str(uuid.uuid4())


def instant(time_ns: int) -> str:
    """Format a time as a FHIR instant with millisecond precision."""
    return rfc3339(time_ns // 1_000_000 * 1_000_000) or ""


def is_stored_type(type_: object) -> bool:
    """Return whether the server stores resources of this type."""
    return isinstance(type_, str) and type_ in PARAMETERS


def _after_cursor(order: Order, cursor: Cursor) -> Condition:
    sign = "<" if order.is_falling else ">"
    if not order.key:
        return Condition(f"r.number {sign} ?", (cursor.number,))
    return Condition(f"({order.key}, r.number) {sign} (?, ?)", (cursor.key or 0, cursor.number))


def _with_meta(resource: Resource, version: int, now_ns: int) -> Resource:
    meta = resource.get("meta")
    server_meta = {"versionId": str(version), "lastUpdated": instant(now_ns)}
    return {**resource, "meta": {**(meta if isinstance(meta, dict) else {}), **server_meta}}


def comparable_content(resource: Mapping[str, Any]) -> bytes:
    """Return a resource's content for comparison, without the id, version and update time that
    a server adds.
    """
    meta = resource.get("meta")
    client_meta = (
        {name: value for name, value in meta.items() if name not in _SERVER_META}
        if isinstance(meta, dict)
        else {}
    )
    rest = {name: value for name, value in resource.items() if name not in {"id", "meta"}}
    return write_sorted({**rest, "meta": client_meta} if client_meta else rest)
