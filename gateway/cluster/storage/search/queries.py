"""Label queries: translate a request into SQL on the index and return a page of results. All calls block."""

from __future__ import annotations

import hashlib
import heapq
import math
import sqlite3
from array import array
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterable
from functools import cmp_to_key
from typing import Any, Final, TypeAlias

import msgspec

from gateway.cluster.storage.entries import LabelValue, Time
from gateway.cluster.storage.entry_messages import page_size_of, range_bounds
from gateway.cluster.storage.errors import invalid
from gateway.cluster.storage.generated import entry_pb2, storage_service_pb2
from gateway.cluster.storage.limits import PAGE_BYTES
from gateway.cluster.storage.search.index import NUMBER, TEXT, TIME, encode_label
from gateway.cluster.wire.changes import Item, end_of

CONDITIONS_MAX: Final = 64
DEPTH_MAX: Final = 16
SORT_KEYS_MAX: Final = 4
# Limit (Storage platform): SQLite steps for one query.
# Beyond: The query is rejected. Narrow its range of keys.
STEPS_MAX: Final = 100_000_000  # SQLite VM steps: about two seconds on a small computer
UNREADABLE_MAX: Final = 10_000  # maximum number of entries skipped per page for lack of read permission
ORDERS_MAX: Final = 8  # sorted queries whose order is kept for their next page; others sort again
_STEPS: Final = 10_000  # steps between checks of the limit

Scalar: TypeAlias = int | float | bytes
_C: Final = storage_service_pb2
_OPERATORS: Final = {
    _C.COMPARISON_EQUAL: "=",
    _C.COMPARISON_LESS: "<",
    _C.COMPARISON_LESS_OR_EQUAL: "<=",
    _C.COMPARISON_GREATER: ">",
    _C.COMPARISON_GREATER_OR_EQUAL: ">=",
}
_FIELDS: Final = {
    "@key": ("e.key", TEXT, "a text"),
    "@size": ("e.size", NUMBER, "a number"),
    "@content_type": ("e.content_type", TEXT, "a text"),
    "@written_at": ("e.written_ns", TIME, "a time"),
}
_ROW: Final = "e.id, e.value, e.created, e.revision, e.lease, e.details"  # followed by the sort columns
# The test for a label: the first suits many entries, the second a few.
_AMONG_LABELLED: Final = "e.id IN (SELECT entry FROM labels WHERE"
_HAS_LABEL: Final = "EXISTS (SELECT 1 FROM labels WHERE entry=e.id AND"
_POSITION: Final = msgspec.msgpack.Decoder(tuple[Scalar, ...])


class MatchedEntry(msgspec.Struct, frozen=True):
    """A query result: an entry in its stored form."""

    key: bytes
    item: Item
    details: bytes  # `Details` as MessagePack; empty if there are none


class Page(msgspec.Struct, frozen=True):
    """One page of query results. `revision` is the store revision that the index had reached."""

    entries: tuple[MatchedEntry, ...]
    revision: int
    next_page_token: str  # empty after the last page


class Order(msgspec.Struct):
    """The results of a sorted query, so that it need not sort them again for each page.

    Rows never change, and a new one has a higher ID than all before it. So the current results are those of
    `ids` that still exist, and the matching rows above `last_id`.
    """

    ids: array[int]
    last_id: int
    offset: int = 0  # the number of `ids` that earlier pages have passed


class _Column(msgspec.Struct, frozen=True):
    """A column in the sort order."""

    sql: str
    descending: bool = False


class Query:
    """A query request compiled to SQL. Raises `Failure` if the request is invalid.

    Strings from the request are only passed as parameters, never as part of the statement.
    """

    def __init__(self, request: storage_service_pb2.QueryRequest) -> None:
        self._conditions = 0
        self._scanned: list[int] = []  # the IDs that the page has passed
        self._joined: list[str] = []  # names of the labels to sort by
        self._identity: Final = _identity(request)
        self.page_size: Final = page_size_of(request.page_size)
        self._where = "e.key>=? AND e.key<?"
        self._values: list[Scalar | str] = [*range_bounds(request.range, "range")]
        if request.HasField("filter"):
            sql, values = self._filter(request.filter, "filter", depth=1)
            self._where += f" AND {sql}"
            self._values += values
        if len(request.sort) > SORT_KEYS_MAX:
            raise invalid("sort", f"{len(request.sort)} labels", f"at most {SORT_KEYS_MAX}")
        self._columns = [
            *(
                column
                for number, sort_key in enumerate(request.sort)
                for column in self._sort(sort_key, f"sort[{number}]")
            ),
            _Column("e.key"),
        ]
        self._is_sorted: Final = bool(request.sort) and request.sort[0].label != "@key"
        self._page_token: Final = request.page_token
        if request.page_token:
            self._resume_from(request.page_token)

    def run(
        self,
        database: sqlite3.Connection,
        *,
        may_read: Callable[[bytes], bool],
        orders: dict[str, Order] | None = None,
        steps_max: int = STEPS_MAX,
    ) -> Page:
        """Run the query on a read-only connection and return one page.

        `orders` keeps the orders of this index by page token. Raises `sqlite3.Error`, or `Failure` if the
        query takes too long.
        """
        steps = 0

        def is_too_long() -> bool:
            nonlocal steps
            steps += _STEPS
            return steps > steps_max

        database.set_progress_handler(is_too_long, _STEPS)
        try:
            database.execute("BEGIN")
            (revision,) = database.execute("SELECT revision FROM state").fetchone()
            if orders is None or not self._is_sorted:
                entries, token = self._page(self._select(database), may_read)
            else:
                entries, token = self._sorted_page(database, may_read, orders)
            return Page(tuple(entries), revision, token)
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode != sqlite3.SQLITE_INTERRUPT:
                raise
            raise invalid(
                "filter", "more entries than one query can scan",
                "a narrower range of keys, or a more selective condition",
            ) from error  # fmt: skip
        finally:
            if database.in_transaction:
                database.execute("ROLLBACK")
            database.set_progress_handler(None, 0)

    def _statement(self, selected: str, where: str, *, table: str = "entries AS e") -> str:
        joins = "".join(
            f" LEFT JOIN labels AS s{number} ON s{number}.entry=e.id AND s{number}.name=?"
            for number in range(len(self._joined))
        )
        order = ", ".join(f"{column.sql}{' DESC' * column.descending}" for column in self._columns)
        return f"SELECT {selected} FROM {table}{joins} WHERE {where} ORDER BY {order}"  # noqa: S608 - ours

    def _select(self, database: sqlite3.Connection, selected: str = "") -> sqlite3.Cursor:
        statement = self._statement(selected or self._row(), f"e.is_old=0 AND {self._where}")
        return database.execute(statement, [*self._joined, *self._values])

    def _row(self) -> str:
        return ", ".join([_ROW, *(column.sql for column in self._columns)])

    def _sorted_page(
        self, database: sqlite3.Connection, may_read: Callable[[bytes], bool], orders: dict[str, Order]
    ) -> tuple[list[MatchedEntry], str]:
        (last_id,) = database.execute("SELECT ifnull(max(id), 0) FROM entries").fetchone()
        order = orders.pop(self._page_token, None)
        if order is None or last_id - order.last_id > len(order.ids):
            order = Order(array("q", (number for (number,) in self._select(database, "e.id"))), last_id)
        one = self._statement(self._row(), "e.id=?")
        numbers = memoryview(order.ids)[order.offset :]
        kept = (row for number in numbers for row in database.execute(one, (*self._joined, number)))
        where = f"e.id>? AND e.is_old=0 AND {self._where.replace(_AMONG_LABELLED, _HAS_LABEL)}"
        added = database.execute(
            self._statement(self._row(), where, table="entries AS e NOT INDEXED"),
            [*self._joined, order.last_id, *self._values],
        )
        entries, token = self._page(heapq.merge(kept, added, key=cmp_to_key(self._compare)), may_read)
        if token:
            if passed := [number for number in self._scanned if number <= order.last_id]:
                order.offset = order.ids.index(passed[-1], order.offset) + 1
            orders[token] = order
            if len(orders) > ORDERS_MAX:
                del orders[next(iter(orders))]
        return entries, token

    def _compare(self, row: Any, other: Any) -> int:
        """Compare two rows as SQLite does, which puts numbers before bytes."""
        count = len(self._columns)
        for column, first, second in zip(self._columns, row[-count:], other[-count:], strict=True):
            if first != second:
                is_less = (isinstance(first, bytes), first) < (isinstance(second, bytes), second)
                return -1 if is_less != column.descending else 1
        return 0

    def _page(self, rows: Iterable[Any], may_read: Callable[[bytes], bool]) -> tuple[list[MatchedEntry], str]:
        entries: list[MatchedEntry] = []
        size = unreadable = 0
        self._scanned = []
        position: tuple[Scalar, ...] = ()  # sort position of the last entry scanned
        for number, value, created, revision, lease, details, *columns in rows:
            is_readable = may_read(columns[-1])
            if is_readable and (len(entries) == self.page_size or size > PAGE_BYTES):
                return entries, self._token(position)
            if unreadable == UNREADABLE_MAX:
                return entries, self._token(position)
            position = tuple(columns)
            self._scanned.append(number)
            if is_readable:
                entries.append(MatchedEntry(columns[-1], Item(value, created, revision, lease), details))
                size += len(columns[-1]) + len(value) + len(details)
            else:
                unreadable += 1
        return entries, ""

    # Pagination: the next page starts after the last entry of the previous one, regardless of concurrent
    # writes

    def _token(self, position: tuple[Scalar, ...]) -> str:
        data = msgspec.msgpack.encode(position)
        return urlsafe_b64encode(self._checksum(data) + data).decode()

    def _checksum(self, data: bytes) -> bytes:
        return hashlib.sha256(self._identity + data).digest()[:8]

    def _resume_from(self, token: str) -> None:
        try:
            raw = urlsafe_b64decode(token.encode())
            position = _POSITION.decode(raw[8:])
            is_ours = raw[:8] == self._checksum(raw[8:]) and len(position) == len(self._columns)
        except (ValueError, msgspec.MsgspecError):
            is_ours = False
        if not is_ours:
            raise invalid("page_token", repr(token[:40]), "a token returned with a page of this query")
        alternatives: list[str] = []
        for number, column in enumerate(self._columns):
            same = "".join(f"{before.sql}=? AND " for before in self._columns[:number])
            alternatives.append(f"({same}{column.sql}{'<' if column.descending else '>'}?)")
            self._values += position[: number + 1]
        self._where += f" AND ({' OR '.join(alternatives)})"

    # Translating the request

    def _sort(self, key: storage_service_pb2.SortKey, field: str) -> list[_Column]:
        """Return the sort columns for `key`. Entries without the label come last in either direction."""
        if key.label in _FIELDS:
            sql = _FIELDS[key.label][0]
            is_there = key.label in {"@key", "@size"}
            return [_Column(sql, key.descending)] if is_there else [
                _Column(f"({sql} IS NULL)"), _Column(f"ifnull({sql}, 0)", key.descending)
            ]  # fmt: skip
        name = f"s{len(self._joined)}"
        self._joined.append(_label(key.label, f"{field}.label"))
        return [
            _Column(f"({name}.kind IS NULL)"),
            _Column(f"ifnull({name}.kind, 0)", key.descending),
            _Column(f"ifnull({name}.value, 0)", key.descending),
        ]

    def _filter(
        self, query_filter: storage_service_pb2.Filter, field: str, *, depth: int
    ) -> tuple[str, list[Scalar | str]]:
        if depth > DEPTH_MAX:
            raise invalid(field, f"a filter {depth} levels deep", f"at most {DEPTH_MAX}")
        kind = query_filter.WhichOneof("kind")
        if kind is None:
            raise invalid(field, "an empty filter", "one of label, all, any, not")
        if kind == "label":
            return self._condition(query_filter.label, f"{field}.label")
        if kind == "not":
            sql, values = self._filter(getattr(query_filter, "not"), f"{field}.not", depth=depth + 1)
            return f"NOT {sql}", values
        filters = getattr(query_filter, kind).filters
        if not filters:
            raise invalid(f"{field}.{kind}.filters", "none", "at least one")
        parts = [
            self._filter(part, f"{field}.{kind}.filters[{number}]", depth=depth + 1)
            for number, part in enumerate(filters)
        ]
        joined = (" AND " if kind == "all" else " OR ").join(sql for sql, _ in parts)
        return f"({joined})", [value for _, values in parts for value in values]

    def _condition(
        self, condition: storage_service_pb2.LabelCondition, field: str
    ) -> tuple[str, list[Scalar | str]]:
        self._conditions += 1
        if self._conditions > CONDITIONS_MAX:
            raise invalid("filter", f"more than {CONDITIONS_MAX} conditions", f"at most {CONDITIONS_MAX}")
        name = _label(condition.label, f"{field}.label")
        kind, test, values = _test(condition, field)
        if name in _FIELDS:
            sql, expected_kind, expected = _FIELDS[name]
            if kind not in {None, expected_kind}:
                raise invalid(f"{field}.value", f"the wrong type of value for {name}", expected)
            tests = " AND ".join(f"{sql}{part}" for part in test) or f"{sql} IS NOT NULL"
            return f"({sql} IS NOT NULL AND {tests})", list(values)
        tests = "".join(f" AND value{part}" for part in test)
        of_kind = "" if kind is None else f" AND kind={kind}"
        return (
            f"({_AMONG_LABELLED} name=?{of_kind}{tests}))",
            [name, *values],
        )


def _test(
    condition: storage_service_pb2.LabelCondition, field: str
) -> tuple[int | None, tuple[str, ...], tuple[Scalar, ...]]:
    """Return the value type, SQL comparisons and operands of a label condition."""
    if condition.comparison == _C.COMPARISON_EXISTS:
        if condition.HasField("value"):
            raise invalid(f"{field}.value", "a value", "none with COMPARISON_EXISTS")
        return None, (), ()
    value = label_value(condition.value, f"{field}.value")
    kind, operand = encode_label(value)
    if condition.comparison == _C.COMPARISON_PREFIX:
        if kind != TEXT or not isinstance(operand, bytes):
            raise invalid(f"{field}.value", repr(value), "a text with COMPARISON_PREFIX")
        return (
            kind,
            ((">=?", "<?") if operand else (">=?",)),
            ((operand, end_of(operand)) if operand else (b"",)),
        )
    operator = _OPERATORS.get(condition.comparison)
    if operator is None:
        raise invalid(f"{field}.comparison", str(condition.comparison), "one of enum Comparison")
    return kind, (f"{operator}?",), (operand,)


def label_value(value: entry_pb2.LabelValue, field: str) -> LabelValue:
    """Convert a label value to its stored form. Raise `Failure` if it is invalid."""
    kind = value.WhichOneof("kind")
    if kind is None:
        raise invalid(field, "no value", "one of text, integer, number, truth, time")
    if kind == "time":
        return Time(value.time.seconds * 1_000_000_000 + value.time.nanos)
    converted: LabelValue = getattr(value, kind)
    if isinstance(converted, float) and math.isnan(converted):
        raise invalid(field, "NaN", "a number")
    return converted


def _label(name: str, field: str) -> str:
    if not name:
        raise invalid(field, "none", "the name of a label")
    if name.startswith("@") and name not in _FIELDS:
        raise invalid(field, repr(name[:80]), f"a label, or one of {', '.join(_FIELDS)}")
    return name


def _identity(request: storage_service_pb2.QueryRequest) -> bytes:
    """Return the serialised query without its paging fields, which identifies it across pages."""
    stripped = storage_service_pb2.QueryRequest()
    stripped.CopyFrom(request)
    for name in ("page_size", "page_token", "min_revision"):
        stripped.ClearField(name)
    serialised: bytes = stripped.SerializeToString(deterministic=True)
    return serialised
