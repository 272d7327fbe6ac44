"""Commands, inhibits, totals and alarms stay with their field point while the configuration changes."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from tests.simulation.gateway.oracle.editions import Editions
from tests.simulation.gateway.oracle.figures import SAVE_S, UPDATE_S
from tests.simulation.gateway.oracle.timeline import Timeline, Violation

EXECUTION_S = 1


def rate_of(point: str) -> int:
    """Return by how much the totals of a field point's pump rise in a second."""
    return 10 ** int(point.partition(":")[0])


def commands_reach_their_output(timeline: Timeline) -> Iterator[Violation]:
    """A command is written once, to the output that its sender means, unless that is inhibited."""
    trace, editions = timeline.trace, Editions(timeline.trace)
    orders = {note.data[1]: note for note in trace.noted("order")}
    for write in trace.noted("write", "pumps"):
        point, number = write.data
        if (order := orders.pop(number, None)) is None:
            yield Violation("write without a command", str(write))
            continue
        possible = editions.during(order.at_s, write.at_s)
        if all(edition.point_at(order.part, order.data[0]) != point for edition in possible):
            yield Violation(f"command of {order.part} reaches another output", f"{order}: {write}")
        actions = [n.data[1] for n in trace.noted("inhibit") if n.data[0] == point and n.at_s <= order.at_s]
        was_in_transit = any(  # when the inhibit was released
            n.data == (point, False) and order.at_s < n.at_s <= min(write.at_s, fault.to_s)
            for fault in timeline.faults(order.part, order.at_s, order.at_s)
            for n in trace.noted("inhibit")
        )
        if actions and actions[-1] and not was_in_transit:
            yield Violation("write to an inhibited output", f"{order}: {write}")
    for order in orders.values():
        edition, *later = editions.during(order.at_s, order.at_s + EXECUTION_S)
        point, from_s = edition.point_at(order.part, order.data[0]), timeline.run_at(order.at_s).from_s
        faults = [
            fault for part in ("pumps", order.part) for fault in timeline.faults(part, from_s, order.at_s)
        ]
        if (
            point in edition.points
            and (order.part, order.data[0]) not in edition.moved
            and not later
            and order.at_s > edition.applied_s + 2
            and all(fault.mode == "retune" for fault in faults)
            and not _may_be_inhibited(timeline, editions, point, order.at_s)
            and not _may_be_in_doubt(timeline, editions, order.data[0], point, order.at_s)
        ):
            yield Violation(f"command of {order.part} is not executed", f"{order} for {point}")


def _may_be_in_doubt(timeline: Timeline, editions: Editions, target: str, point: str, at_s: float) -> bool:
    """Return whether a pattern serves a field point whose identity has passed to or from another one."""
    is_pattern = "/" not in target and "template" in timeline.trace.site["pumps"]
    return is_pattern and any(
        editions.holders(tag.identity, 0, at_s) != {point} for tag in editions.definitions(point, 0, at_s)
    )


def _may_be_inhibited(timeline: Timeline, editions: Editions, point: str, at_s: float) -> bool:
    """Return whether an inhibit may hold for a field point, also through an earlier identity or address."""
    related = {
        other
        for tag in editions.definitions(point, 0, at_s)
        for other in editions.holders(tag.identity, 0, at_s)
    } | editions.neighbours(point, 0, at_s)
    actions = [
        note.data[1]
        for note in timeline.trace.noted("inhibit")
        if note.data[0] in related and note.at_s <= at_s
    ]
    is_by_gateway = not related.isdisjoint(editions.brought_back(at_s))
    return is_by_gateway or any(actions[-1:] if related == {point} else actions)


def totals_continue(timeline: Timeline) -> Iterator[Violation]:
    """A total never falls, except by what a cut has left unsaved, and counts no other pump."""
    editions, notes = Editions(timeline.trace), timeline.trace.noted("totals")
    for note in notes:
        for point, total in note.data.items():
            (tag,) = editions.definitions(point, note.at_s, note.at_s)
            if total > max(map(rate_of, editions.holders(tag.identity, 0, note.at_s))) * (note.at_s + 1):
                yield Violation(f"{point[2:]} is too high", f"{point}: {note}")
    for earlier, note in combinations(notes, 2):
        cuts = [run for run in timeline.trace.runs if run.is_cut and earlier.at_s <= run.to_s < note.at_s]
        if cuts and cuts[0].from_s <= earlier.at_s > cuts[0].to_s - SAVE_S - UPDATE_S:
            continue
        for point, total in note.data.items():
            if point[2:] == "month" and any(
                editions.is_undone(f"{point[0]}:rate", edition.applied_s, note.at_s)
                for edition in editions.during(earlier.at_s - UPDATE_S, earlier.at_s)
            ):
                continue  # a rollback takes the values of a changed input out of the span
            if total < 0.999 * earlier.data.get(point, 0) and editions.continues(
                point, earlier.at_s, note.at_s
            ):
                detail = (
                    f"{point}: {earlier.data[point]} at {earlier.at_s:.1f} s, {total} at {note.at_s:.1f} s"
                )
                yield Violation(f"{point[2:]} falls", detail)


def alarms_continue(timeline: Timeline) -> Iterator[Violation]:
    """An alarm stays until it is acknowledged, does not return by itself, and is that of its own pump."""
    trace, editions = timeline.trace, Editions(timeline.trace)
    notes = trace.noted("unacknowledged")
    for note in notes:
        for point in note.data:
            surges = [
                n.at_s
                for n in trace.noted("surge")
                if n.at_s <= note.at_s and point in editions.heirs(n.data, 0, note.at_s)
            ]
            if not surges:
                yield Violation("alarm of another pump", f"{point}: {note}")
            elif any(
                n.data == point
                and surges[-1] < n.at_s < note.at_s
                and editions.continues(point, n.at_s, note.at_s)
                for n in trace.noted("alarm acknowledged")
            ):
                yield Violation("acknowledged alarm returns", f"{point}: {note}")
    for earlier, note in combinations(notes, 2):
        acknowledged = [
            n.data for n in trace.noted("alarm acknowledged") if earlier.at_s <= n.at_s <= note.at_s
        ]
        for point in earlier.data:
            if point not in (*note.data, *acknowledged) and editions.continues(
                point, earlier.at_s, note.at_s
            ):
                yield Violation("unacknowledged alarm disappears", f"{point}: {earlier}, {note}")


LAWS = (commands_reach_their_output, totals_continue, alarms_continue)
