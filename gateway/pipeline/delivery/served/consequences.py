"""The servers' entries in the change plan."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from gateway.core.changes.address_moves import Comparison, EarlierTable, remedy
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.core.changes.served_table import ServedTable
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.event_routes import EventRoutes, changed_addresses
from gateway.pipeline.plan.changes.served_facts import TAG, NamedAddresses, ServerSessions
from gateway.pipeline.plan.subscriptions import SERVER_PREFIX


def served_consequences(
    addresses: ServedAddresses, waiting: Collection[str], change: Change
) -> Iterator[Consequence]:
    """Yield the addresses that change their meaning, and the waiting events that this affects.

    `waiting` names the consumers that have a backlog. Safe in a thread.
    """
    yield from _named(change)
    yield from _sessions(change)
    table = change.new(ServedTable) or ServedTable()
    comparison = addresses.compare(table)
    if comparison is None:
        return
    yield from _numbered(comparison)
    stored = addresses.stored
    for before in stored.earlier(stored.references[-1:]) if waiting else ():
        for old, new in change.succession.links.items():
            if SERVER_PREFIX + old in waiting and not change.is_start:
                reasons = EventRoutes(before, old, EarlierTable(table), new).reasons.values()
                summary = f"Events that wait for these addresses of the server {new} are set aside"
                advice = "Let its clients receive them first. They are also sent if the change is undone."
                yield from _entry(summary, reasons, advice, subject="backlogs")


def _sessions(change: Change) -> Iterator[Consequence]:
    old, new = change.old(ServerSessions), change.new(ServerSessions)
    if old is None or new is None or change.is_start:
        return
    tables = [table or ServedTable() for table in (change.old(ServedTable), change.new(ServedTable))]
    for name, settings in old.settings.items():
        now = change.succession.links.get(name, name)
        if now not in new.settings or (old == new and tables[0] == tables[1]):
            continue
        if (now, new.settings[now]) == (name, settings):
            reasons = changed_addresses(tables[0], tables[1], name)
        else:
            reasons = ["its link or its stations change"]
        summary = f"The server {now} restarts, and disconnects its clients"
        yield from _entry(summary, reasons, "", impact=Impact.NOTE, subject="sessions")


def _numbered(comparison: Comparison) -> Iterator[Consequence]:
    unaccepted = comparison.unaccepted()
    for server, moves in comparison.moves.items():
        if stopped := unaccepted.get(server):
            texts, advice = [move.text for move in stopped], remedy(server, stopped)
            if comparison.is_ambiguous:
                advice = f"First say whether you changed names or addresses. If the move remains: {advice}"
            if all(move.is_held for move in stopped):
                yield from _entry(f"Moved addresses of the server {server} stay bad", texts, advice)
            else:
                summary = f"A pattern would give addresses of the server {server} to other field points"
                yield from _entry(summary, texts, advice, impact=Impact.BLOCKED)
        applied = [move.text for move in moves if move.is_explicit or not stopped]
        summary = f"Addresses of the server {server} go to other field points"
        yield from _entry(summary, applied, "Update its clients.")


def _named(change: Change) -> Iterator[Consequence]:
    old, new, succession = change.old(NamedAddresses), change.new(NamedAddresses), change.succession
    if old is None or new is None or (old == new and succession.old == succession.new):
        return
    for server, devices in old.tags.items():
        now = succession.links.get(server, "")
        served = {f"{device}/{tag}" for device, tags in new.tags.get(now, {}).items() for tag in tags}
        form, items = old.formats[server], []
        for name in (f"{device}/{tag}" for device, tags in devices.items() for tag in tags):
            if (renamed := succession.tags.get(name, name)) != name and renamed in served:
                items.append(f"{form.replace(TAG, name)} becomes {form.replace(TAG, renamed)}")
            if name in served and not succession.is_same_signal(name, name):
                items.append(f"{form.replace(TAG, name)} serves another field point")
        yield from _entry(f"Addresses of the server {now} follow the names", items, "Update its clients.")


def _entry(
    summary: str,
    items: Iterable[str],
    advice: str,
    *,
    impact: Impact = Impact.WARNING,
    subject: str = "served addresses",
) -> Iterator[Consequence]:
    if listed := tuple(dict.fromkeys(items)):
        yield Consequence(subject=subject, impact=impact, summary=summary, items=listed, remedy=advice)
