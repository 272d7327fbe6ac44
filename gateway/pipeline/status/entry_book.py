"""Stores the entries of all meters in one file, by the identities of their tags and flats."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC, datetime, tzinfo
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace

from gateway.core.clock import NS_PER_S
from gateway.core.consumption import MeterFacts
from gateway.core.history import HistoryQuery
from gateway.core.meter_entries import TENANT_KINDS, VERSION, DatedEntry, MeterEntry, flat_meters
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.translate.stored_units import convert_stored

if TYPE_CHECKING:
    from gateway.pipeline.views.history_names import HistoryNames

FILE: Final = "features/consumption/entries"  # in the state directory


class _Stored(msgspec.Struct, frozen=True):
    # By id. None marks a withdrawn entry, so that a pair can tell it from one that a gateway has lost.
    entries: dict[str, MeterEntry | None] = {}


def entry_id(entry: MeterEntry) -> str:
    """Return the id of an entry. Both gateways of a pair give the same one to the same fact."""
    return hashlib.sha256(msgspec.json.encode((entry.meter, entry.kind, entry.day, entry.time))).hexdigest()[
        :12
    ]


class EntryBook:
    """The file of entries. Use it on one thread. Its methods block, and raise `StorageError`."""

    def __init__(self, filesystem: FileSystem, state: Path) -> None:
        self._file: Final = StateFile(
            AtomicFile(filesystem, state / FILE),
            as_json(_Stored),
            consequence="a restart gives the changed descriptions of meters to earlier periods too",
        )
        self._stored: _Stored | None = None
        self._names: HistoryNames | None = None
        self._zone: tzinfo = UTC
        self._by_tag: dict[str, list[DatedEntry]] | None = None

    def use_names(self, names: HistoryNames, zone: tzinfo) -> None:
        """Relate the entries to another configuration."""
        self._names, self._zone, self._by_tag = names, zone, None

    def identity_of(self, name: str) -> str:
        """Return the identity of a configured or removed tag."""
        return name if self._names is None else self._names.identity_of(name)

    def rescaled_ns(self, name: str) -> int:
        """Return when the scaling or calculation of a tag last changed, or 0."""
        return 0 if self._names is None else self._names.rescaled_ns(name)

    def stored(self) -> Mapping[str, MeterEntry | None]:
        """Return all entries by id, with None for the withdrawn ones."""
        if self._stored is None:
            self._stored = self._file.load() or _Stored()
        return self._stored.entries

    def change(self, changes: Mapping[str, MeterEntry | None]) -> None:
        """Add, replace and withdraw entries durably, or else not at all."""
        stored = _Stored({**self.stored(), **changes})
        self._file.save_or_raise(stored)
        self._stored, self._by_tag = stored, None

    def by_tag(self) -> Mapping[str, list[DatedEntry]]:
        """Return the entries by the current names of their tags, or by `flat_meters`, oldest first."""
        if self._by_tag is None:
            by_tag: dict[str, list[DatedEntry]] = {}
            for key, entry in self.stored().items():
                if entry and entry.meter.endswith(flat_meters("")):
                    by_tag.setdefault(entry.meter, []).extend(self.dated(key, entry, ""))
                elif entry and self._names and (tag := self._names.name_and_unit(entry.meter)):
                    by_tag.setdefault(tag[0], []).extend(self.dated(key, entry, tag[1]))
            self._by_tag = {
                name: sorted(entries, key=lambda item: item[:3]) for name, entries in by_tag.items()
            }
        return self._by_tag

    def applied_to(self, query: HistoryQuery, expired_ns: int = 0) -> HistoryQuery:
        """Return a query with the entries, if it calculates consumption for a user and is no bill.

        Windows get none. Entries that ended before `expired_ns` have lost the readings that they refer to.
        """
        is_consumption = query.meters or any(call.name == "delta" for call in query.functions)
        if query.own_ns or query.billing or not is_consumption:
            return query
        entries = {
            name: [entry for entry in of_tag if entry.end_ns >= expired_ns and entry.kind not in TENANT_KINDS]
            for name, of_tag in self.by_tag().items()
        }
        return replace(query, entries=entries)

    def note_descriptions(
        self, old: Mapping[str, MeterFacts], new: Mapping[str, MeterFacts], now_ns: int, zone: tzinfo
    ) -> None:
        """Note changed descriptions, and keep the moves of changed flats. A failed write is retried."""
        day = datetime.fromtimestamp(now_ns // NS_PER_S, zone).date().isoformat()
        changes = self._carried_moves(old, new)
        for identity, facts in new.items():
            if (before := old.get(identity, facts)).description == facts.description:
                continue
            entry = MeterEntry(meter=identity, kind="description", day=day, tenant=facts.tenant or "")
            earlier = self.stored().get(key := entry_id(entry))
            former = earlier.former if earlier else (_former_tenant(before, facts), before.description)
            is_undone = former[1] == facts.description
            changes[key] = None if is_undone else replace(entry, former=former, version=VERSION)
        if changes:
            self._stored, self._by_tag = _Stored({**self.stored(), **changes}), None
            self._file.save(self._stored)

    def _carried_moves(
        self, old: Mapping[str, MeterFacts], new: Mapping[str, MeterFacts]
    ) -> dict[str, MeterEntry | None]:
        """Return the changes by which the moves of a flat follow its meters to a flat that has none."""
        before, after = (
            {name: flat_meters(facts.flat or name.partition("/")[0]) for name, facts in meters.items()}
            for meters in (old, {**old, **new})
        )
        targets: dict[str, set[str]] = {}
        for name in new.keys() & before.keys():
            targets.setdefault(before[name], set()).add(after[name])
        moves: dict[str, list[MeterEntry]] = {}
        for entry in self.stored().values():
            if entry and entry.kind == "tenant":
                moves.setdefault(entry.meter, []).append(entry)
        changes: dict[str, MeterEntry | None] = {}
        for flat, (target, *others) in sorted(targets.items()):
            if flat in moves and not others and target not in moves:
                moves[target] = [replace(entry, meter=target) for entry in moves[flat]]
                changes |= dict.fromkeys(map(entry_id, moves[flat]))
                changes |= {entry_id(entry): entry for entry in moves[target]}
        for name in new.keys() - before.keys():  # 0.6.0 stored the move of a flat with each of its meters
            siblings = [other for other, flat in before.items() if flat == after[name]]
            if move := self._common_move(siblings):
                move = replace(move, meter=name)
                changes[entry_id(move)] = move
        return changes

    def _common_move(self, meters: Collection[str]) -> MeterEntry | None:
        """Return the last entry about the tenant of some meters, if it is the same move for all."""
        entries = [
            item
            for item in self.stored().values()
            if item and item.meter in meters and item.kind in TENANT_KINDS
        ]
        last = {item.meter: item for item in sorted(entries, key=lambda item: (item.day, item.kind))}
        is_common = len(last) == len(meters) and len({(e.kind, e.day, e.tenant) for e in last.values()}) == 1
        return next((item for item in last.values() if is_common and item.kind == "tenant"), None)

    def dated(self, key: str, entry: MeterEntry, unit: str) -> Iterable[DatedEntry]:
        """Return the entry in a unit, or nothing if its readings cannot be converted."""
        factor = convert_stored(1.0, entry.unit, unit) if entry.unit not in {"", unit} else 1.0
        old, new = ((value or 0) * (factor or 0) for value in (entry.old_reading, entry.reading))
        if factor is None:
            return []
        day_ns = replace(entry, time="").bounds_ns(self._zone)[0]
        return [DatedEntry(*entry.bounds_ns(self._zone), key, entry, old, new, day_ns)]


def _former_tenant(old: MeterFacts, new: MeterFacts) -> str:
    """Return the description of a meter's device, which releases up to 0.5.0 stored only with the tag's."""
    if old.tenant is not None:
        return old.tenant
    if (
        new.tenant
        and old.description.startswith(f"{new.tenant}, ")
        and not new.description.endswith(old.description.rpartition(", ")[2])
    ):
        return new.tenant
    label = new.description.removeprefix(new.tenant or "").removeprefix(", ")
    return old.description.removesuffix(label).removesuffix(", ")
