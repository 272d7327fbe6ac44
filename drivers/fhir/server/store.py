"""The resources that the gateway's FHIR server holds: a small database in the state directory.

What others write is noted in `writes` first, then it becomes a document, then it is shown. After a crash in
between the rest is done at the next start: nothing is shown and not passed on, or the reverse.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.resource import Resource, read_json, write_json, write_sorted
from drivers.fhir.server.queries import Condition, Cursor, Order, Query
from drivers.fhir.server.search_parameters import PARAMETERS, rows_of
from gateway.disk.database import change, open_database, storage_faults
from gateway.pipeline.translate.payload import rfc3339

FILE: Final = "resources.sqlite"
KEEP_NS: Final = 30 * 86_400 * 1_000_000_000
SIZE_MAX: Final = 1 << 30
PAGE_BYTES_MAX: Final = 16 << 20  # of a search; a page has one resource at least
PRUNE_EVERY: Final = 500  # resources that come
_LEFT_OUT: Final = frozenset({"versionId", "lastUpdated"})  # of meta: the store writes them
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


class StoredResource(NamedTuple):
    """A resource as it is shown."""

    type: str
    id: str
    version: int
    updated_ns: int
    content: bytes

    @property
    def name(self) -> str:
        """`Patient/1`."""
        return f"{self.type}/{self.id}"


class Page(NamedTuple):
    """Part of what a search finds. `total`: of all pages, as of the first."""

    resources: tuple[StoredResource, ...]
    total: int
    following: Cursor | None


class ResourceStore:
    """Every method blocks, for one thread, and raises `StorageError`."""

    def __init__(self, folder: Path) -> None:
        """`folder`: of the state directory. The file is made where it is missing."""
        self._path: Final = folder / FILE
        self._come = 0
        with storage_faults(self._path):
            self._database: Final = open_database(self._path, _TABLES)

    def close(self) -> None:
        """Give the file back."""
        self._database.close()

    def limit(self, *, keep_ns: int, size_max: int) -> None:
        """How long resources stay, and how large all of them may be."""
        with self._change():
            self._database.execute("DELETE FROM limits")
            self._database.execute("INSERT INTO limits VALUES (?, ?)", (keep_ns, size_max))

    # Reading

    def get(self, type_: str, id_: str) -> StoredResource | None:
        """One resource."""
        with storage_faults(self._path):
            found = self._database.execute(
                "SELECT type, id, version, updated_ns, content FROM resources WHERE type = ? AND id = ?",
                (type_, id_),
            ).fetchone()
        return None if found is None else StoredResource(*found)

    def search(self, query: Query) -> Page:
        """One page. It stays valid while resources come: they are behind the last page."""
        with storage_faults(self._path):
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
            conditions.append(_behind(order, cursor))
        key, fall = order.key or "r.number", "DESC" if order.is_falling else "ASC"
        rows = self._select(
            f"r.type, r.id, r.version, r.updated_ns, r.content, r.number, {key}",
            conditions,
            f"ORDER BY {key} {fall}, r.number {fall} LIMIT {query.page_size + 1}",
        )
        shown: list[tuple[Any, ...]] = []
        following, room = None, PAGE_BYTES_MAX
        for row in rows:
            room -= len(row[4])
            if not shown or (len(shown) < query.page_size and room >= 0):
                shown.append(row)
                continue
            *_, number, last = shown[-1]
            following = Cursor(until, number, last if order.key else None)
            break
        return Page(tuple(StoredResource(*row[:5]) for row in shown), total, following)

    def _select(self, what: str, conditions: Sequence[Condition], end: str) -> Iterator[tuple[Any, ...]]:
        where = " AND ".join(f"({one.sql})" for one in conditions)
        values = [value for one in conditions for value in one.values]
        return self._database.execute(
            f"SELECT {what} FROM resources r WHERE {where} {end}",  # noqa: S608 - our own texts, values apart
            values,
        )

    def _last(self) -> int:
        found = self._database.execute("SELECT max(number) FROM resources").fetchone()[0]
        return int(found or 0)

    # Writing

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Lock out other writers, so that what is read within is still current when it is replaced."""
        with self._change():
            yield

    def put(self, resources: Sequence[Resource], now_ns: int) -> list[StoredResource]:
        """Keep these, all or none. Each has its id. One that says nothing new stays as it is."""
        with self._change():
            found = [self._put(one, now_ns) for one in resources]
            self._make_room(len(found), now_ns)
        return found

    def _put(self, resource: Resource, now_ns: int) -> StoredResource:
        type_, id_ = resource["resourceType"], resource["id"]
        before = self.get(type_, id_)
        if before is not None and content_of(read_json(before.content)) == content_of(resource):
            return before
        version = 1 if before is None else before.version + 1
        whole = _with_meta(resource, version, now_ns)
        held = StoredResource(type_, id_, version, now_ns, write_json(whole))
        row = (version, now_ns, len(held.content), held.content, type_, id_)
        self._database.execute(_INSERT if before is None else _UPDATE, row)
        (number,) = self._database.execute(
            "SELECT number FROM resources WHERE type = ? AND id = ?", (type_, id_)
        ).fetchone()
        self._database.execute("DELETE FROM indexed WHERE number = ?", (number,))
        self._database.executemany(
            "INSERT INTO indexed VALUES (?, ?, ?, ?, ?, ?)",
            ((number, *one) for one in dict.fromkeys(rows_of(whole))),
        )
        return held

    def remove_old(self, now_ns: int) -> None:
        """Those that have been shown as long as they may."""
        with self._change():
            self._remove_old(now_ns)

    def _remove_old(self, now_ns: int) -> None:
        keep_ns, _ = self._limits()
        old = self._database.execute("SELECT number FROM resources WHERE updated_ns < ?", (now_ns - keep_ns,))
        self._remove(old.fetchall())

    def _remove(self, numbers: Sequence[tuple[int]]) -> None:
        self._database.executemany("DELETE FROM indexed WHERE number = ?", numbers)
        self._database.executemany("DELETE FROM resources WHERE number = ?", numbers)

    def _limits(self) -> tuple[int, int]:
        """(time, size)"""
        return self._database.execute("SELECT * FROM limits").fetchone() or (KEEP_NS, SIZE_MAX)

    def _make_room(self, come: int, now_ns: int) -> None:
        """Every now and then without those that are too old, and then the oldest above the limit."""
        self._come += come
        if self._come < PRUNE_EVERY:
            return
        self._come = 0
        self._remove_old(now_ns)
        _, size_max = self._limits()
        size = self._database.execute("SELECT coalesce(sum(size), 0) FROM resources").fetchone()[0]
        if size > size_max:
            rows = self._database.execute("SELECT number, size FROM resources ORDER BY updated_ns, number")
            gone = []
            for number, one in rows:
                if size <= size_max * 0.9:
                    break
                gone.append((number,))
                size -= one
            self._remove(gone)

    # What others write

    def note(self, data: bytes, sender: str, *, trial: Resource | None = None) -> int:
        """Remember a resource before it is passed on, and return its number.

        `trial` is stored and rolled back first: whatever that raises, `settle` would raise too late.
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

    def noted(self) -> list[tuple[int, str, bytes]]:
        """(number, sender, resource) of writes that a crash interrupted."""
        with storage_faults(self._path):
            return self._database.execute(
                "SELECT number, sender, content FROM writes ORDER BY number"
            ).fetchall()

    def settle(self, number: int, resource: Resource | None, now_ns: int) -> StoredResource | None:
        """Show what was noted; None: it was refused, and is forgotten."""
        with self._change():
            held = None if resource is None else self._put(resource, now_ns)
            self._make_room(1, now_ns)
            self._database.execute("DELETE FROM writes WHERE number = ?", (number,))
        return held

    @contextmanager
    def _change(self) -> Iterator[None]:
        """Run a transaction, or join the one that is open."""
        if self._database.in_transaction:
            yield
            return
        with storage_faults(self._path), change(self._database):
            yield


def new_id() -> str:
    """For a resource that has none."""
    return str(uuid.uuid4())


def instant(time_ns: int) -> str:
    """As FHIR writes it, to a millisecond."""
    return rfc3339(time_ns // 1_000_000 * 1_000_000) or ""


def is_held(type_: object) -> bool:
    """Whether the server has resources of this type."""
    return isinstance(type_, str) and type_ in PARAMETERS


def _behind(order: Order, cursor: Cursor) -> Condition:
    sign = "<" if order.is_falling else ">"
    if not order.key:
        return Condition(f"r.number {sign} ?", (cursor.number,))
    return Condition(f"({order.key}, r.number) {sign} (?, ?)", (cursor.key or 0, cursor.number))


def _with_meta(resource: Resource, version: int, now_ns: int) -> Resource:
    meta = resource.get("meta")
    own = {"versionId": str(version), "lastUpdated": instant(now_ns)}
    return {**resource, "meta": {**(meta if isinstance(meta, dict) else {}), **own}}


def content_of(resource: Mapping[str, Any]) -> bytes:
    """What it says, to compare: without its id, its version and when that came, which a server adds."""
    meta = resource.get("meta")
    own = {name: one for name, one in meta.items() if name not in _LEFT_OUT} if isinstance(meta, dict) else {}
    rest = {name: one for name, one in resource.items() if name not in {"id", "meta"}}
    return write_sorted({**rest, "meta": own} if own else rest)
