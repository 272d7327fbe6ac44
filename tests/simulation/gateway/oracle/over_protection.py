"""The gateway rejects no correct edit, and reports nothing without a cause."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle.changed_values import final_reports, has_lost_a_place, names_backlog
from tests.simulation.gateway.oracle.editions import Edition, Editions
from tests.simulation.gateway.oracle.timeline import Timeline, Violation

OUTPUTS = "sp", "limit"  # the roles of the field points that can be written


def correct_edits_are_accepted(timeline: Timeline) -> Iterator[Violation]:
    """An edit is rejected, or questioned after a start, only if it reuses an identity or moves an address."""
    editions = Editions(timeline.trace)
    for note in timeline.trace.noted("form rejected"):  # a form writes the `uid` keys and pins by itself
        yield Violation("correct edit is rejected", f"at {note.at_s:.1f} s: {note.data[1]}")
    for note in (*timeline.trace.noted("rejected"), *timeline.trace.noted("questioned")):
        edition, error = note.data
        if "reused names" in error:
            history = editions.during(0, note.at_s)
            is_justified = _reuses_identity(edition, history) or (
                note.kind == "questioned" and _renumbers_outputs(edition, history)
            )
        else:
            is_justified = bool(edition.moved)
        if not is_justified or "address" not in error:
            yield Violation(f"correct edit is {note.kind}", f"at {note.at_s:.1f} s: {error}")


def _reuses_identity(edition: Edition, history: list[Edition]) -> bool:
    """Return whether a pump or signal gets an identity that another has had."""
    earlier = {item for old in history for item in old.points.items()}
    return any(
        point[0] != other[0] or (point != other and tag.identity == before.identity)
        for point, tag in edition.points.items()
        for other, before in earlier
        if tag.identity.partition("/")[0] == before.identity.partition("/")[0]
    )


def _renumbers_outputs(edition: Edition, history: list[Edition]) -> bool:
    """Return whether a tag is gone, and an output has another signal's earlier address."""
    return any(
        point[2:] in OUTPUTS and point != other and wire.address == before.address
        for old in history
        if old.wiring.keys() - edition.wiring.keys()
        for point, wire in edition.wiring.items()
        for other, before in old.wiring.items()
    )


def no_finding_remains(timeline: Timeline) -> Iterator[Violation]:
    """In the end, health names only moved addresses and inhibits, and what has lost its place or owner."""
    editions = Editions(timeline.trace)
    last = editions.all[-1]
    receivers = {name for edition in editions.all for name in edition.names}
    owners = {(point, tag.identity) for edition in editions.all for point, tag in edition.points.items()}
    has_orphans = owners != {(point, tag.identity) for point, tag in last.points.items()}
    inhibits = timeline.trace.noted("inhibit") or editions.brought_back()
    for text in final_reports(timeline.trace):
        if not (
            (last.moved and "address" in text)
            or (has_orphans and "without an owner" in text and not text.startswith("events"))
            or (inhibits and text.startswith("inhibits") and text in timeline.trace.samples[-1].notices)
            or (text.startswith("events") and any(has_lost_a_place(editions, name) for name in receivers))
            or any(
                names_backlog(editions, name, text) and has_lost_a_place(editions, name) for name in receivers
            )
        ):
            yield Violation("finding without a cause", text)


LAWS = (correct_edits_are_accepted, no_finding_remains)
