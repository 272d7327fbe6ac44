"""Who had a meter when: its dated descriptions and the entries about tenants, as one list."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import takewhile
from typing import Final, NamedTuple

from gateway.core.meter_entries import TENANT_KINDS, DatedEntry
from gateway.features.consumption.meters import Meter

_LONG_AGO_NS: Final = -(1 << 63)


class Guess(NamedTuple):
    """A time for which the entries and a changed description leave the tenant open."""

    start_ns: int
    end_ns: int
    day: str  # of the change


class Tenancy(NamedTuple):
    """The name of a meter in [start_ns, end_ns)."""

    start_ns: int
    end_ns: int
    tenant: str
    description: str  # the tenant, followed by the tag's own description
    entry: DatedEntry | None  # the user's entry from which the tenant is known
    guesses: tuple[Guess, ...] = ()


def shared_devices(entries: Mapping[str, Sequence[DatedEntry]]) -> dict[str, set[int]]:
    """Return each device's changes of description at which entries gave its meters different tenants."""
    events = sorted(
        (entry.start_ns, entry.kind, name, entry.entry.tenant)
        for name, listed in entries.items()
        for entry in listed
        if entry.kind in TENANT_KINDS
    )
    tenants: dict[str, dict[str, str]] = {}
    shared: dict[str, set[int]] = {}
    for at_ns, kind, name, tenant in events:
        device = name.partition("/")[0]
        of_device = tenants.setdefault(device, {})
        if kind == "tenant":
            of_device[name] = tenant
        elif len(set(of_device.values())) > 1:
            shared.setdefault(device, set()).add(at_ns)
    return shared


def tenancies(
    meter: Meter, entries: Sequence[DatedEntry], start_ns: int, end_ns: int, *, shared_ns: Collection[int]
) -> list[Tenancy]:
    """Return the consecutive tenancies of a range.

    `entries` are the meter's, oldest first. `shared_ns` is from `shared_devices`.
    """
    moves = _moves(meter, entries, shared_ns)
    ends_ns = [*(move.start_ns for move, _ in moves[1:]), end_ns]
    result: list[Tenancy] = []
    for (move, unclear_day), until_ns in zip(moves, ends_ns, strict=True):
        part = move._replace(start_ns=max(move.start_ns, start_ns), end_ns=min(until_ns, end_ns))
        if part.start_ns >= part.end_ns:
            continue
        if result and (result[-1].tenant, result[-1].description) == (part.tenant, part.description):
            whole = result.pop()._replace(end_ns=part.end_ns)
        else:
            whole = part
        guesses = [Guess(part.start_ns, part.end_ns, unclear_day)] if unclear_day else []
        result.append(whole._replace(guesses=(*whole.guesses, *guesses)))
    return result


def _moves(
    meter: Meter, entries: Sequence[DatedEntry], shared_ns: Collection[int]
) -> list[tuple[Tenancy, str]]:
    """Return the name from each entry on, without the ends, and the day of a change that makes it a guess.

    An entry about a description says what it was before. So if that entry is withdrawn, as after a
    misspelling, the next description applies earlier. A new description is a new tenant, unless the next
    entry gives that tenant's first day. Where it can also mean something else, the result is a guess.
    """
    events = _events(entries)
    descriptions = [(meter.tenant, meter.description)]  # before the first event, and after each
    for event in reversed(events):
        descriptions.append(event.entry.former if event.kind == "description" else descriptions[-1])
    descriptions.reverse()
    configured = descriptions[0]
    tenant, source, unclear_day = configured[0], None, ""
    missed: set[str] = set()  # the tenants that were entered since the description was last right
    moves = [(Tenancy(_LONG_AGO_NS, 0, *configured, None), "")]
    for number, event in enumerate(events, start=1):
        former, configured = configured, descriptions[number]
        name = configured[0]
        if event.kind == "tenant":
            tenant, source, unclear_day = event.entry.tenant, event, ""
            missed.add(tenant)
        elif name == tenant != former[0]:
            unclear_day = ""
        elif name != former[0]:
            later = _entered_during(name, events[number:], descriptions[number + 1 :])
            if later[:1] != [name]:
                # The description may only be catching up, or be that of a device with several tenants.
                is_kept = source is not None and (name in missed or event.start_ns in shared_ns)
                unclear_day = event.entry.day if is_kept or name in later else ""
                if not is_kept:
                    tenant, source = name, None
        if name == tenant:
            missed.clear()
        label = configured[1].removeprefix(name).removeprefix(", ")
        description = ", ".join(filter(None, [tenant, label]))
        moves.append((Tenancy(event.start_ns, 0, tenant, description, source), unclear_day))
    return moves


def _entered_during(
    name: str, later: Sequence[DatedEntry], descriptions: Sequence[tuple[str, str]]
) -> list[str]:
    """Return the tenants of the later entries, for as long as the description has a name."""
    events = takewhile(lambda pair: pair[1][0] == name, zip(later, descriptions, strict=True))
    return [event.entry.tenant for event, _ in events if event.kind == "tenant"]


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
