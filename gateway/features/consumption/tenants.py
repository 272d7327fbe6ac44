"""Who had a meter when: its dated descriptions and the entries about tenants, as one list."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import groupby, takewhile
from typing import Final, NamedTuple

from gateway.core.meter_entries import TENANT_KINDS, DatedEntry
from gateway.features.consumption.meters import Meter

_LONG_AGO_NS: Final = -(1 << 63)


class Tenancy(NamedTuple):
    """The name of a meter in [start_ns, end_ns)."""

    start_ns: int
    end_ns: int
    tenant: str
    description: str  # the tenant, followed by the tag's own description
    entry: DatedEntry | None  # the user's entry from which the tenant is known


def shared_devices(entries: Mapping[str, Sequence[DatedEntry]]) -> dict[str, int]:
    """Return since when entries give different tenants to the meters of a device, for each such device."""
    moves = sorted(
        (entry.start_ns, name.partition("/")[0], name, entry.entry.tenant)
        for name, listed in entries.items()
        for entry in listed
        if entry.kind == "tenant"
    )
    tenants: dict[str, dict[str, str]] = {}
    since_ns: dict[str, int] = {}
    for (at_ns, device), group in groupby(moves, lambda move: (move[0], move[1])):
        tenants.setdefault(device, {}).update((name, tenant) for _, _, name, tenant in group)
        if device not in since_ns and len(set(tenants[device].values())) > 1:
            since_ns[device] = at_ns
    return since_ns


def tenancies(
    meter: Meter, entries: Sequence[DatedEntry], start_ns: int, end_ns: int, *, shared_ns: int | None
) -> list[Tenancy]:
    """Return the consecutive tenancies of a range.

    `entries` are the meter's, oldest first. `shared_ns` is from `shared_devices`.
    """
    moves = _moves(meter, entries, shared_ns)
    ends_ns = [*(move.start_ns for move in moves[1:]), end_ns]
    result: list[Tenancy] = []
    for move, until_ns in zip(moves, ends_ns, strict=True):
        part = move._replace(start_ns=max(move.start_ns, start_ns), end_ns=min(until_ns, end_ns))
        if part.start_ns >= part.end_ns:
            continue
        if result and (result[-1].tenant, result[-1].description) == (part.tenant, part.description):
            part = result.pop()._replace(end_ns=part.end_ns)
        result.append(part)
    return result


def _moves(meter: Meter, entries: Sequence[DatedEntry], shared_ns: int | None) -> list[Tenancy]:
    """Return the name from each entry on, without the ends.

    An entry about a description says what it was before. So if that entry is withdrawn, as after a
    misspelling, the next description applies earlier. A new description is a new tenant, unless a later
    entry gives that tenant's first day, or the device has several tenants and so cannot be named after one.
    """
    events = _events(entries)
    descriptions = [(meter.tenant, meter.description)]  # before the first event, and after each
    for event in reversed(events):
        descriptions.append(event.entry.former if event.kind == "description" else descriptions[-1])
    descriptions.reverse()
    configured = descriptions[0]
    tenant, source = configured[0], None
    moves = [Tenancy(_LONG_AGO_NS, 0, *configured, None)]
    for number, event in enumerate(events, start=1):
        former, configured = configured, descriptions[number]
        if event.kind == "tenant":
            tenant, source = event.entry.tenant, event
        elif configured[0] not in {former[0], tenant}:
            is_shared = source is not None and shared_ns is not None and shared_ns <= event.start_ns
            if not (is_shared or _is_postponed(configured[0], events[number:], descriptions[number + 1 :])):
                tenant, source = configured[0], None
        label = configured[1].removeprefix(configured[0]).removeprefix(", ")
        moves.append(Tenancy(event.start_ns, 0, tenant, ", ".join(filter(None, [tenant, label])), source))
    return moves


def _is_postponed(tenant: str, later: Sequence[DatedEntry], descriptions: Sequence[tuple[str, str]]) -> bool:
    """Return whether a later entry names a tenant, while the description still does."""
    events = takewhile(lambda pair: pair[1][0] == tenant, zip(later, descriptions, strict=True))
    return any(event.kind == "tenant" and event.entry.tenant == tenant for event, _ in events)


def _events(entries: Sequence[DatedEntry]) -> list[DatedEntry]:
    """Return the entries about tenants. On the same day, the user's entry is last."""
    events: list[DatedEntry] = []
    former = None
    for entry in sorted((e for e in entries if e.kind in TENANT_KINDS), key=lambda e: (e.start_ns, e.kind)):
        if entry.kind == "description":
            if entry.entry.former == former:  # the other gateway of a pair got the same change on a later day
                continue
            former = entry.entry.former
        events.append(entry)
    return events
