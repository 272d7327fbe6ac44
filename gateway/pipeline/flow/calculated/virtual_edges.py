"""Totals that count the edges of states, such as `prev + (1 if trip and not prev(trip) else 0)`.

Such a tag has no result while any input is bad, but the events of its other inputs must not get lost.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from gateway.core.point import Value, ValueType
from gateway.core.quality import BAD, GOOD, Quality
from gateway.pipeline.flow.calculated.virtual_memory import Sample
from gateway.pipeline.flow.calculated.virtual_parts import CalculatedTag, UpdateContext
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan


def find_edges(plan: VirtualPlan, tags: Iterable[CalculatedTag]) -> None:
    """Set `CalculatedTag.edges`."""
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
        if point.type is ValueType.BOOL or point.labels or point.states
    }
    for tag in totals:
        inputs = zip(tag.slots, tag.point.inputs, strict=True)
        before = {slot: source.tag for slot, source in inputs if source.is_before}
        if devices.keys() >= set(before.values()):
            tag.edges = {slot: devices[name] for slot, name in before.items()}


def count_despite_bad_input(
    tag: CalculatedTag, values: Sequence[Value], qualities: Sequence[Quality], event: UpdateContext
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
