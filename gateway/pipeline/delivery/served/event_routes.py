"""Decides whether an address still means what it did when an event was accepted for it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, TypeAlias

from gateway.core.changes.address_moves import EarlierTable
from gateway.core.changes.outline import Outline, Succession
from gateway.core.changes.served_table import EventSource, Row, ServedTable, Span
from gateway.core.changes.stepwise_succession import StepwiseSuccession
from gateway.core.point import Point, ValueType
from gateway.pipeline.flow.outboxes.addressed_layout import AddressedLayout
from gateway.pipeline.translate.stored_units import is_unit_changed

SourceId: TypeAlias = tuple[int, int]
"""The index of a row among those of its server, and that of an event source in the row."""


class EventRoutes:
    """The routes from one server of an earlier table to one of the current table."""

    def __init__(
        self,
        old: EarlierTable,
        old_server: str,
        new: EarlierTable,
        new_server: str,
        between: Sequence[EarlierTable] = (),
        undone: Sequence[EarlierTable] = (),
    ) -> None:
        """`between` has the tables that were active after `old` and before `new`, oldest first.

        `undone` has those before `old`, from the one to which a later change has returned.
        """
        outlines = [side.table.outline for side in (old, *between, new)]
        succession = StepwiseSuccession(outlines) if between else Succession(outlines[0], outlines[1])
        returned = _returned([side.table.outline for side in undone], outlines) if undone else {}
        current = {(row.spans[0], source.kind): (row, source) for _, row, source in _sources(new, new_server)}
        self.sources: Final[dict[tuple[str, str], list[SourceId]]] = {}  # by group and name in the journal
        self.reasons: Final[dict[SourceId, str]] = {}  # for each source whose events cannot be sent
        self.columns: Final[dict[SourceId, int]] = {}  # for each other source, in `layout`
        self.targets: Final[list[EventSource]] = []  # by column
        self.renamed: Final[dict[str, str]] = {}  # the new names in the journal, by old name
        points: list[Point] = []
        known: dict[tuple[Span, str], tuple[str, ...]] = {}  # the groups that have a source's state
        for key, row, source in _sources(old, old_server):
            for group in source.groups:
                self.sources.setdefault((group, source.point), []).append(key)
            now, target = current.get((row.spans[0], source.kind), (None, source))
            if reason := _difference(succession, row, now, returned):
                self.reasons[key] = f"{row.spans[0]} ({row.tag}) {reason}"
                continue
            known[row.spans[0], source.kind] = source.groups
            self.columns[key] = len(points)
            self.targets.append(target)
            if source.point != target.point:
                self.renamed[source.point] = target.point
            device, _, tag = target.point.partition("/")
            points.append(Point(device=device, tag=tag, type=row.type))
        self.groups: Final = {group for group, _ in self.sources}
        self.layout: Final = AddressedLayout(points, [target.occurrence for target in self.targets])
        # By group: the points whose state it lacks at an address, each with the tag that it comes from.
        self.new_points: Final[dict[str, dict[str, str]]] = {}
        for (span, kind), (row, source) in current.items():
            for group in () if kind else set(source.groups).difference(known.get((span, kind), ())):
                self.new_points.setdefault(group, {})[source.point] = row.tag


def changed_addresses(old: ServedTable, new: ServedTable, server: str) -> list[str]:
    """Return why a server with events must restart for a new table. An added address needs no restart."""
    before = old.servers.get(server, ())
    if not any(row.events for row in before):
        return []
    succession, reasons = Succession(old.outline, new.outline), []
    current = {row.spans[0]: row for row in new.servers.get(server, ())}
    for row in before:
        now = current.get(row.spans[0])
        reason = "is removed" if now is None else _difference(succession, row, now, {})
        if now is not None and not reason and row.events and not _queues(row) <= _queues(now):
            reason = "sends its events through another queue"
        if now is not None and not reason and not set(row.spans) <= set(now.spans):
            reason = "loses its command address"
        if reason:
            reasons.append(f"{row.spans[0]} ({row.tag}) {reason}")
    return reasons


def _queues(row: Row) -> set[tuple[str, tuple[str, ...], bool]]:
    return {(source.kind, source.groups, row.is_urgent) for source in row.events}


def _sources(side: EarlierTable, server: str) -> Iterator[tuple[SourceId, Row, EventSource]]:
    held = set(side.held.get(server, ()))
    for index, row in enumerate(side.table.servers.get(server, ())):
        if index not in held:
            yield from (((index, number), row, source) for number, source in enumerate(row.events))


def _returned(undone: Sequence[Outline], outlines: Sequence[Outline]) -> dict[str, str]:
    """Pair the tags of the first and the last of `outlines` that continue the same tag of `undone[0]`.

    On its own, undoing a rename whose old name was used again looks as if the later tag had moved.
    """
    to_old, to_new = StepwiseSuccession([*undone, outlines[0]]), StepwiseSuccession([*undone, *outlines])
    return {
        old: new
        for name, old in to_old.tags.items()
        if (new := to_new.tags.get(name))
        and to_old.is_same_signal(name, old)
        and to_new.is_same_signal(name, new)
    }


def _difference(succession: Succession, old: Row, new: Row | None, returned: Mapping[str, str]) -> str:
    if new is None:
        return "no longer sends these events"
    before, after = succession.old.tag(old.tag), succession.new.tag(new.tag)
    is_same = (
        succession.is_same_signal(old.tag, new.tag)
        or returned.get(old.tag) == new.tag
        # No guess takes an address from its events.
        or (old.tag == new.tag and succession.is_undecided(old.tag))
    )
    if before is None or after is None or not is_same:
        return "serves another field point"
    if is_unit_changed(before.unit, after.unit):
        return f"is in {after.unit} instead of {before.unit}"
    is_exact = old.type is new.type or (old.type, new.type) == (ValueType.INT, ValueType.FLOAT)
    return "" if is_exact and old.form == new.form else "has another type, scale or expr"
