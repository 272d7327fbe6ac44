"""Remembers the served addresses, and takes those that have moved by accident out of service."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

from gateway.config.resolve.served_tables import numbered_points, served_table, served_version
from gateway.config.site import Site
from gateway.core.changes.address_moves import Comparison, Doubt, EarlierTable, Move, remedy
from gateway.core.changes.served_table import ServedTable, Span
from gateway.core.errors import ConfigError, StorageError
from gateway.core.formatting import first_few
from gateway.core.probation import Probation
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.record import Position
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.delivery.served.event_routes import EventRoutes, changed_addresses
from gateway.pipeline.delivery.served.stored_tables import (
    ClientAddress,
    Period,
    Reference,
    StoredTables,
    pack,
    read_versioned,
)
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.held_addresses import hold_addresses

_log = logging.getLogger("gateway.links")

_SPARE_PERIODS: Final = 4  # kept without a backlog, because a power cut can undo acknowledgements
_NAMED: Final = 5  # addresses that a warning lists
_ANSWER: Final = "Run `gateway changed names` or `gateway changed addresses`, and reload"


class _Prepared(NamedTuple):
    version: str
    site: Site  # with placeholders at the held addresses
    references: tuple[Reference, ...]
    table: bytes
    moves: Mapping[str, list[Move]]
    doubts: Mapping[str, list[Doubt]]
    is_promoting: bool = False  # events of an address become urgent, so they could overtake its waiting ones


class ServedAddresses:
    """The tables of a running gateway. Each configuration goes through `prepare` and then `commit`."""

    def __init__(self, file: AtomicFile, probation: Probation) -> None:
        self.stored = StoredTables()
        self.warnings: Mapping[str, str] = {}  # about held addresses, by link name
        self.doubt_warnings: tuple[str, ...] = ()
        self._doubts: Mapping[tuple[str, str], Doubt] = {}  # by link name and the point that commands name
        self.redefined: Collection[str] = ()  # servers that must restart, to return their events in memory
        self.routes: Mapping[str, EventRoutes] = {}  # from the previous table, by link name
        self.read_error = ""
        self._file: Final = StateFile(
            file,
            as_json(StoredTables),
            consequence="a restart checks addresses and waiting events against an old table",
        )
        self._probation: Final = probation
        self._prepared: _Prepared | None = None
        try:
            self.stored = read_versioned(file, StoredTables) or self.stored
        except StorageError as error:
            self.read_error = f"cannot check whether served addresses have moved: {error}"
            _log.error("cannot read the table of served addresses", extra={"reason": str(error)})
        probation.on_end(lambda: self._store(msgspec.structs.replace(self.stored, confirmed=())))

    def compare(self, table: ServedTable) -> Comparison | None:
        """Compare a proposed table with the stored ones. Return None if it is the active one."""
        stored, digest = self.stored, pack(table)[0]
        if stored.references == (Reference(digest),):
            return None
        return Comparison(stored.earlier(stored.references_for(digest)), table)

    def check(self, site: Site) -> None:
        """Raise `ConfigError` if a reload would reject `site` for its moves. Safe in a thread."""
        comparison = self.compare(served_table(site))
        if comparison is None:
            return
        reasons = [
            f"addresses of the server {server} would move: "
            f"{first_few([move.text for move in moves], _NAMED)}. {remedy(server, moves)}"
            for server, moves in comparison.unaccepted().items()
            if not all(move.is_held for move in moves)
        ]
        if reasons:
            raise ConfigError(" Also, ".join(reasons).removesuffix("."))

    def prepare(self, compiled: CompiledSite, *, is_rollback: bool = False) -> None:
        """Replace the servers of `compiled` that have moves which are not accepted. Safe in a thread."""
        stored, site, version = self.stored, compiled.site, served_version(compiled.site)
        self.redefined, self.routes = (), {}
        if version == stored.site_version and len(stored.references) == 1:
            data = stored.tables.get(stored.references[0].table, b"")
            self._prepared = _Prepared(version, site, stored.references, data, {}, {})
            return
        table = served_table(site)
        digest, data = pack(table)
        references, moves, doubts = stored.references_for(digest), {}, {}
        if references != (Reference(digest),):
            comparison = Comparison(stored.earlier(references), table)
            moves, doubts = comparison.unaccepted(), {} if site.written_devices is None else comparison.doubts
        is_promoting = not stored.references
        for before in stored.earlier(item for item in stored.references[-1:] if item.table != digest):
            is_promoting = _is_promoting(before.table, table)
            after = EarlierTable(table)
            self.routes = {name: EventRoutes(before, name, after, name) for name in table.servers}
            self.redefined = [
                name for name in before.table.servers if changed_addresses(before.table, table, name)
            ]
        if is_rollback:
            moves = {name: items for name, items in moves.items() if any(move.is_held for move in items)}
        held = {name: tuple([move.row for move in items]) for name, items in moves.items()}
        reference = Reference(digest, held)
        is_unsettled = bool(held) or site.written_devices is not None  # an answer can still reveal a move
        earlier = [item for item in references if is_unsettled and item != reference]
        self._prepared = _Prepared(
            version, hold_addresses(compiled, held), (*earlier, reference), data, moves, doubts, is_promoting
        )

    @property
    def site(self) -> Site:
        """The prepared configuration as the servers see it: held addresses have no events."""
        assert self._prepared is not None
        return self._prepared.site

    def rejection_reason(self, server: str, device: str, tag: str) -> str:
        """Return why a server's commands for a point could reach another output than is meant, or ""."""
        doubt = self._doubts.get((server, f"{device}/{tag}"))
        if doubt is None:
            return ""
        return (
            f"{doubt.address} of the server {server} can mean {doubt.old_tag} or {doubt.new_tag}. {_ANSWER}"
        )

    def commit(
        self,
        position: Position,
        servers: dict[str, str],
        *,
        has_backlog: Callable[[Position], bool],
        in_use: Collection[str],
    ) -> None:
        """Make the prepared table that of the records after `position`.

        `servers` is as in `Period`. `has_backlog(position)` returns whether events up to there may wait.
        The tables with the digests `in_use` are kept.
        """
        prepared, stored = self._prepared, self.stored
        assert prepared is not None
        self.warnings = {name: _warning(name, moves) for name, moves in prepared.moves.items()}
        for name, warning in self.warnings.items():
            _log.error("served addresses have moved", extra={"link": name, "reason": warning})
        self._doubts = dict(_points_in_doubt(prepared.site, prepared.doubts))
        self.doubt_warnings = tuple([_doubt_warning(*item) for item in prepared.doubts.items()])
        reference = prepared.references[-1]
        if not reference.table and not stored.references:
            return
        periods = [period for period in stored.periods if period.start <= position]
        if not periods or (periods[-1].reference, periods[-1].servers) != (reference, servers):
            periods.append(Period(position if periods else (0, 0), reference, servers))
        while len(periods) > _SPARE_PERIODS and not has_backlog(periods[1].start):
            del periods[0]
        confirmed = (stored.confirmed or stored.references) if self._probation.is_active else ()
        references = (*prepared.references, *confirmed, *(period.reference for period in periods))
        needed = {*in_use, *(item.table for item in references)}
        tables = stored.tables | {reference.table: prepared.table}
        self._store(
            StoredTables(
                site_version=prepared.version,
                tables={digest: data for digest, data in tables.items() if digest in needed},
                references=prepared.references,
                confirmed=confirmed,
                periods=tuple(periods),
                ordered_until=position if prepared.is_promoting else min(position, stored.ordered_until),
                clients=stored.clients,
            )
        )

    def set_clients(self, stream: str, clients: dict[str, ClientAddress]) -> None:
        """Store the network addresses for which a stream's events wait."""
        self._store(msgspec.structs.replace(self.stored, clients=self.stored.clients | {stream: clients}))

    def _store(self, stored: StoredTables) -> None:
        """Write the file. This blocks, because no record may reach the disk before its table does."""
        if stored != self.stored:
            self.stored = stored
            self._file.save(stored)


def _is_promoting(old: ServedTable, new: ServedTable) -> bool:
    """Return whether the events of an address are urgent only in the new table, on whichever server."""

    def addresses(table: ServedTable, *, is_urgent: bool) -> set[Span]:
        rows = (row for rows in table.servers.values() for row in rows if row.events)
        return {row.spans[0] for row in rows if row.is_urgent is is_urgent}

    left = addresses(old, is_urgent=False) - addresses(new, is_urgent=False)
    return not left.isdisjoint(addresses(new, is_urgent=True))


def _points_in_doubt(
    site: Site, doubts: Mapping[str, list[Doubt]]
) -> Iterator[tuple[tuple[str, str], Doubt]]:
    for server, items in doubts.items():
        points = numbered_points(site, server)
        yield from (((server, points[doubt.row][1].point.name), doubt) for doubt in items)


def _doubt_warning(server: str, doubts: list[Doubt]) -> str:
    texts = [f"{doubt.address} ({doubt.old_tag} or {doubt.new_tag})" for doubt in doubts]
    return (
        f"addresses of the server {server} can mean either of two tags, and reject commands: "
        f"{first_few(texts, _NAMED)}. {_ANSWER}"
    )


def _warning(server: str, moves: list[Move]) -> str:
    listed = ", ".join(move.text for move in moves[:_NAMED])
    more = f" and {len(moves) - _NAMED} more" if len(moves) > _NAMED else ""
    return f"moved addresses are bad and reject commands: {listed}{more}. {remedy(server, moves)[:-1]}"
