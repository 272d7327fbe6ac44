"""Who had a meter when.

1. A meter belongs to one flat. A move is an entry of the flat, or of that meter alone.
2. From a move on, the tenant is that of the latest move, whatever the description says.
3. Before the first move, the tenant is the description that the flat had at the time.
4. A tenant's figure rests only on readings from the tenancy, or from the day before or after it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.core.clock import NS_PER_S
from gateway.core.meter_entries import TENANT_KINDS, DatedEntry, flat_meters
from gateway.features.consumption.meters import Meter

_LONG_AGO_NS: Final = -(1 << 63)
_NEVER_NS: Final = 1 << 63
_HANDOVER_NS: Final = 25 * 3600 * NS_PER_S  # the longest day


class Tenancy(NamedTuple):
    """The name of a meter in [start_ns, end_ns)."""

    start_ns: int
    end_ns: int
    tenant: str
    description: str  # the tenant, followed by the tag's own description
    entry: DatedEntry | None = None  # the move or changed description with which it begins


class _Descriptions:
    """The descriptions of one meter over time."""

    def __init__(self, meter: Meter, entries: Sequence[DatedEntry]) -> None:
        self._current: Final = meter.tenant, meter.description
        noted = [item for item in entries if item.kind == "description"]
        # The other gateway of a pair may have got the same change on a later day.
        self.changes: Final = noted[:1] + [b for a, b in pairwise(noted) if a.entry.former != b.entry.former]

    def at(self, time_ns: int) -> tuple[str, str]:
        """Return the device's description and the tag's own. An entry says what they were before it."""
        later = (item.entry.former for item in self.changes if item.start_ns > time_ns)
        name, whole = next(later, self._current)
        return name, whole.removeprefix(name).removeprefix(", ")


def tenancies(
    meters: Sequence[Meter], entries: Mapping[str, Sequence[DatedEntry]]
) -> dict[str, list[Tenancy]]:
    """Return the consecutive tenancies of each meter, for all times. `entries` is from `EntryBook.by_tag`."""
    flats: dict[str, list[Meter]] = {}
    for meter in meters:
        flats.setdefault(meter.flat.identity, []).append(meter)
    released: dict[str, dict[str, list[DatedEntry]]] = {}  # by device and tag
    for name, listed in entries.items():
        if events := [item for item in listed if item.kind in TENANT_KINDS and item.entry.version == 1]:
            released.setdefault(name.partition("/")[0], {})[name] = events
    result = {}
    for flat, members in flats.items():
        described = {m.point.name: _Descriptions(m, entries.get(m.point.name, ())) for m in members}
        host = next((described[m.point.name] for m in members if m.point.device == m.flat.name), None)
        is_alike = len({meter.tenant for meter in members}) == 1
        for meter in members:
            name, own = meter.point.name, described[meter.point.name]
            moves = [
                *_released_moves(name, own, released.get(meter.point.device, {})),
                *entries.get(flat_meters(flat), ()),
                *(item for item in entries.get(name, ()) if item.kind == "tenant"),
            ]
            is_own = meter.point.device == meter.flat.name or (host is None and is_alike)
            result[name] = _tenancies(moves, own, own if is_own else host or meter.flat.name)
    return result


def billable_ns(stays: Sequence[Tenancy], stay: Tenancy) -> range:
    """Return the times whose readings can bill the tenant of a part of one of a meter's tenancies."""
    runs = (list(run) for _, run in groupby(stays, lambda item: item.tenant))
    own = next(run for run in runs if stay.start_ns < run[-1].end_ns)
    return range(own[0].start_ns - _HANDOVER_NS, own[-1].end_ns + _HANDOVER_NS)


def _tenancies(moves: Sequence[DatedEntry], own: _Descriptions, flat: _Descriptions | str) -> list[Tenancy]:
    """`flat` has the flat's description, or is its name. Of the moves of one day, the last one counts."""

    def described(time_ns: int) -> str:
        return flat if isinstance(flat, str) else flat.at(time_ns)[0]

    by_start = {move.start_ns: move for move in moves}
    events = {item.start_ns: item for item in own.changes + ([] if isinstance(flat, str) else flat.changes)}
    events |= by_start
    first_ns, tenant, result = min(by_start, default=_NEVER_NS), described(_LONG_AGO_NS), list[Tenancy]()
    # A description that already names the first entered tenant does not start that tenancy early.
    announced = by_start[first_ns].entry.tenant if by_start else None
    for at_ns in (_LONG_AGO_NS, *sorted(events)):
        if at_ns in by_start:
            tenant = by_start[at_ns].entry.tenant
        elif at_ns < first_ns and not described(at_ns) == announced == described(first_ns - 1):
            tenant = described(at_ns)
        description = ", ".join(filter(None, [tenant, own.at(at_ns)[1]]))
        if not result or (result[-1].tenant, result[-1].description) != (tenant, description):
            result[-1:] = [last._replace(end_ns=at_ns) for last in result[-1:]]
            result.append(Tenancy(at_ns, _NEVER_NS, tenant, description, events.get(at_ns)))
    return result


def _released_moves(
    name: str, described: _Descriptions, device: Mapping[str, Sequence[DatedEntry]]
) -> Iterator[DatedEntry]:
    """Yield the changed descriptions with which 0.6.0 has ended an entered tenancy, so its bills stay.

    It did not if an entry since the last right description, or the next entry, named the same tenant, or if
    the device's meters had different tenants. `device` has the entries that it stored about tenants.
    """
    moves = {tag: [item for item in events if item.kind == "tenant"] for tag, events in device.items()}
    tenant, entered, is_entered = None, set[str](), False
    for event in sorted(device.get(name, ()), key=lambda item: (item.start_ns, item.kind)):
        at_ns, new = event.start_ns, described.at(event.start_ns)[0]
        if event.kind == "tenant":
            tenant, is_entered = event.entry.tenant, True
            entered.add(tenant)
        elif tenant not in {None, new} and new != described.at(at_ns - 1)[0]:
            later = [item for item in moves[name] if item.start_ns >= at_ns][:1]
            is_announced = any(item.entry.tenant == new == described.at(item.start_ns)[0] for item in later)
            earlier = ([item for item in items if item.start_ns < at_ns] for items in moves.values())
            is_shared = len({items[-1].entry.tenant for items in earlier if items}) > 1
            if not (is_announced or (is_entered and (new in entered or is_shared))):
                tenant, is_entered = new, False
                yield event._replace(entry=replace(event.entry, tenant=new))
        if new == tenant:
            entered.clear()
