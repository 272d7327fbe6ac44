"""Who had a meter when: its dated descriptions and the entries about tenants, as one list."""

from __future__ import annotations

from collections.abc import Sequence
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


def tenancies(meter: Meter, entries: Sequence[DatedEntry], start_ns: int, end_ns: int) -> list[Tenancy]:
    """Return the consecutive tenancies of a range. `entries` are the meter's, oldest first."""
    moves = _moves(meter, entries)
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


def _moves(meter: Meter, entries: Sequence[DatedEntry]) -> list[Tenancy]:
    """Return the name from each entry on, without the ends.

    An entry about a description says what it was before. So if that entry is withdrawn, as after a
    misspelling, the next description applies earlier.
    """
    events = _events(entries)
    descriptions = iter(
        [*(e.entry.former for e in events if e.kind == "description"), (meter.tenant, meter.description)]
    )
    configured = next(descriptions)
    tenant, source = configured[0], None
    moves = [Tenancy(_LONG_AGO_NS, 0, *configured, None)]
    for event, following in zip(events, [*events[1:], None], strict=False):
        if event.kind == "tenant":
            tenant, source = event.entry.tenant, event
        else:
            former, configured = configured, next(descriptions)
            is_postponed = following and (following.kind, following.entry.tenant) == ("tenant", configured[0])
            if configured[0] not in {former[0], tenant} and not is_postponed:
                tenant, source = configured[0], None
        label = configured[1].removeprefix(configured[0]).removeprefix(", ")
        moves.append(Tenancy(event.start_ns, 0, tenant, ", ".join(filter(None, [tenant, label])), source))
    return moves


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
