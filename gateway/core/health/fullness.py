"""Decides from successive samples whether a listener or a table counts as full. No I/O and no timers."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.health.components import ListenerLoad

DEDICATED_MAX: Final = 2
"""Up to this limit, a listener is dedicated to one client or a redundant pair, and is expected to be fully
occupied.
"""
TURNED_AWAY_NS: Final = 30 * NS_PER_S
"""A listener counts as full for this long after it last rejected or evicted a connection."""


class TableLoad(msgspec.Struct, frozen=True, kw_only=True):
    """The usage of a server table that clients can fill."""

    name: str  # "session table"
    unit: str  # what it holds, in the plural: "sessions"
    used: int
    limit: int
    turned_away: int = 0  # total of entries rejected or evicted because the table was full


class ServerLoad(ListenerLoad, frozen=True, kw_only=True):
    """The load of a listener and of its server's other tables, to which the same rule applies."""

    tables: tuple[TableLoad, ...] = ()


def with_tables(load: ListenerLoad, tables: tuple[TableLoad, ...]) -> ServerLoad:
    """Return `load` together with further tables of its server."""
    return ServerLoad(**msgspec.structs.asdict(load), tables=tables)


class Fullness:
    """The state of one listener, and of its server's tables, between two samples."""

    def __init__(self) -> None:
        self._turned_away: Final[dict[str, int]] = {}  # both dicts are keyed by table name
        self._full_until_ns: Final[dict[str, int]] = {}

    def observe(self, load: ListenerLoad, now_ns: int) -> None:
        """Record a sample."""
        for table in _table_loads(load):
            if table.turned_away > self._turned_away.get(table.name, 0):
                self._full_until_ns[table.name] = now_ns + TURNED_AWAY_NS
            self._turned_away[table.name] = table.turned_away

    def reason(self, load: ListenerLoad, now_ns: int) -> str:
        """Return a description of what is full in the last sample, or an empty string if nothing is."""
        findings = (
            _describe(table, has_turned_away=now_ns < self._full_until_ns.get(table.name, 0))
            for table in _table_loads(load)
        )
        return "; ".join(filter(None, findings))


def _table_loads(load: ListenerLoad) -> tuple[TableLoad, ...]:
    listener = TableLoad(
        name="listener",
        unit="connections",
        used=load.connections,
        limit=load.limit,
        turned_away=load.turned_away,
    )
    return (listener, *load.tables) if isinstance(load, ServerLoad) else (listener,)


def _describe(table: TableLoad, *, has_turned_away: bool) -> str:
    used, limit, unit = table.used, table.limit, table.unit
    if not (has_turned_away or used >= limit > DEDICATED_MAX):
        return ""
    if used < limit:
        return (
            f"the {table.name} was full, in total or for one client, and rejected {unit}"
            f" in the last {TURNED_AWAY_NS // NS_PER_S} s (now {used} of {limit} {unit})"
        )
    usage = f"{used} of {limit} {unit}"
    if used > limit:  # new entries wait in the reserve until they are validated or closed
        usage = f"{used} {unit}, {used - limit} over the limit of {limit}"
    action = f" and is rejecting {unit}" if has_turned_away else ""
    return f"the {table.name} is full{action} ({usage})"
