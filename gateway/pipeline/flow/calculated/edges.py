"""Totals that count the edges of states, such as `prev + (1 if trip and not prev(trip) else 0)`.

Such a tag has no result while any input is bad, but the events of its other inputs must not get lost.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, GOOD, Quality
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag, UnseenChanges
from gateway.pipeline.flow.calculated.instants import Instant, is_state
from gateway.pipeline.flow.calculated.memory import Sample
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan


def find_edges(plan: VirtualPlan, tags: Sequence[CalculatedTag], names: Sequence[str]) -> None:
    """Set `CalculatedTag.edges` and `unseen`. `names` is by slot."""
    totals = [
        tag
        for tag in tags
        if tag.point.is_total and tag.point.needs_previous_sample and "dt" not in tag.point.names
    ]
    devices = {
        point.name: layout.device if is_read else None
        for layouts, is_read in ((plan.read, True), (plan.layouts, False))
        for layout in (layouts if totals else ())
        for point in layout.points
        if is_state(point)
    }
    read = {point.name: layout for layout in (plan.read if totals else ()) for point in layout.points}
    stateless = {tag.index: tag for tag in tags if tag.is_stateless} if totals else {}
    for tag in totals:
        inputs = zip(tag.slots, tag.point.inputs, strict=True)
        before = {slot: source.tag for slot, source in inputs if source.is_before}
        if devices.keys() >= set(before.values()):
            tag.edges = {slot: devices[name] for slot, name in before.items()}
            tag.is_discrete = True
            behind = {slot: names[slot] for slot in inputs_behind(before, stateless) if names[slot] in read}
            states = [
                slot
                for slot, name in behind.items()
                if slot not in before or read[name].scan in plan.every_ns
            ]
            if states:
                tag.unseen = UnseenChanges({slot: read[name] for slot, name in behind.items()}, states)


def inputs_behind(slots: Iterable[int], tags: Mapping[int, CalculatedTag]) -> set[int]:
    """Return some slots, and those from which the `tags` among them are calculated, directly or not."""
    behind = set(slots)
    pending = list(behind)
    while pending:
        if (tag := tags.get(pending.pop())) is not None:
            pending += set(tag.slots) - behind
            behind.update(tag.slots)
    return behind


def note_unseen_changes(
    tag: CalculatedTag,
    values: Sequence[Value],
    qualities: Sequence[Quality],
    replays: Callable[[Layout], bool],
) -> None:
    """Mark a bad total if the inputs behind it change twice, unless a replay will count these changes."""
    unseen = tag.unseen
    assert unseen is not None
    if tag.memory is not None and not tag.memory.is_interrupted:
        unseen.last, unseen.count = {}, 0
    last, unseen.last = (
        unseen.last,
        {slot: values[slot] for slot in unseen.states if not qualities[slot] & BAD},
    )
    for slot, value in unseen.last.items():
        if last.get(slot, value) != value:
            bad = [layout for other, layout in unseen.layouts.items() if qualities[other] & BAD]
            unseen.count += not (replays(unseen.layouts[slot]) and any(map(replays, bad)))
    if unseen.count > 1:
        tag.mark_partial()


def count_despite_bad_input(
    tag: CalculatedTag, values: Sequence[Value], qualities: Sequence[Quality], event: Instant
) -> None:
    """Count an event with the last states of the bad inputs, and mark the total if these may be wrong."""
    memory = tag.memory
    assert memory is not None
    last = {slot: old for slot, old in zip(tag.slots, memory.sample.values, strict=True) if old is not None}
    bad = {slot for slot in tag.slots if qualities[slot] & BAD}
    changed = {slot for slot in tag.edges.keys() - bad if values[slot] != last.get(slot)}
    if not changed:
        return
    # One device replays the events of all its inputs in order, so the others have not changed yet.
    devices = {tag.edges.get(slot) for slot in bad | changed}
    is_partial = memory.is_partial or None in devices or len(devices) > 1
    if all(slot in tag.edges or isinstance(last.get(slot), bool) for slot in bad):  # no number is guessed
        used = tuple([last[slot] if slot in bad else values[slot] for slot in tag.slots])
        memory.update(Sample(used, None, event.received_ns, event.monotonic_ns, is_held=True), GOOD)
    memory.is_partial = is_partial
