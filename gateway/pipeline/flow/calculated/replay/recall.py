"""Passes late events to the tags with a memory, such as a count of starts."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from gateway.core.batch import Batch, BatchCause
from gateway.core.quality import BAD, PARTIAL, UNCERTAIN, Quality, worst
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.instants import Instant, event_at
from gateway.pipeline.flow.calculated.joint_events import PendingInstants
from gateway.pipeline.flow.calculated.memory import Sample
from gateway.pipeline.flow.calculated.network import Network, report
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality


class PastStates(msgspec.Struct, frozen=True):
    """The inputs of tags with a memory at the time of a late event, by device/tag."""

    time_ns: int | None
    time_quality: Quality
    changed: Mapping[str, ValueAndQuality]
    others: Mapping[str, ValueAndQuality]  # any further input keeps its current state


def recall(
    network: Network,
    pending: PendingInstants,
    past: Sequence[PastStates],
    now: Instant,
    partial: Collection[str],
) -> list[Batch]:
    """Pass late events and then the current values to the tags with a memory.

    Return the late results, followed by the lasting changes. The totals among the tags `partial` become
    `uncertain/partial` until a live value changes them. Pending instants follow all this.
    """
    slots, tags = network.slots, _tags_with_memory(network)
    times, doubts = slots.source_ns, slots.time_quality
    before = {tag.index: slots.result(tag.index) for tag in tags}
    used = {slots.of[name] for states in past for name in (*states.changed, *states.others)}
    current = {slot: (slots.values[slot], slots.qualities[slot]) for slot in used}
    current_times = {slot: (times[slot], doubts[slot]) for slot in used}
    slots.has_times, batches, touched = True, list[Batch](), set[int]()
    late = event_at(now.received_ns, now.monotonic_ns, BatchCause.HISTORY)
    marked = {tag for tag in tags if tag.point.is_total and tag.point.shown.point.name in partial}
    remembering, overtaken = set(before), set[CalculatedTag]()

    def recalculate(
        among: Iterable[CalculatedTag], inputs: set[int], at: Instant, shown: set[int]
    ) -> set[int]:
        """A tag with pending instants sees the slots `shown`, and the others as they were before those."""

        def update(tag: CalculatedTag) -> None:
            if tag.events not in pending.open:
                network.evaluator.calculate((tag,), at)
                return
            overtaken.add(tag)
            held = {slot: state for slot, state in tag.held.items() if slot not in shown}
            with network.rewound(slots.states_with(held), (), at):
                network.evaluator.calculate((tag,), at, skips_pending=False)

        return network.spread(inputs, update, among=among)

    for states in past:
        marked.update(tag for tag in tags if tag.is_partial)
        for name, state in (*states.others.items(), *states.changed.items()):
            slots.set(slots.of[name], *state)
        inputs = {slots.of[name] for name in states.changed}
        for slot in inputs:
            times[slot], doubts[slot] = states.time_ns, states.time_quality
        touched |= inputs
        changed = recalculate(tags, inputs, late, remembering | inputs | {slots.of[n] for n in states.others})
        for slot in changed:
            times[slot] = states.time_ns
        batches += report(dict.fromkeys(tag.block for tag in tags if tag.index in changed), late)
        for name in states.others:
            slots.set(slots.of[name], *current[slots.of[name]])
    for batch in batches:
        batch.is_late = True
    for slot, state in current.items():
        slots.set(slot, *state)
        slots.set_gateway_time(slot)  # so that no time has passed
    marked.update(tag for tag in tags if tag.is_partial)
    recalculate(tags, touched, now, remembering)
    recalculate([tag for tag in tags if tag.is_stateless], _mark_partial(network, marked), now, remembering)
    joints = {tag.events for tag in overtaken if tag.events is not None}
    pending.follow(now, joints)
    for joint in joints:
        joint.forget_totals()
    for slot, (time_ns, doubt) in current_times.items():
        times[slot], doubts[slot] = time_ns, doubt
    slots.unreported.difference_update(before)
    slots.unreported.update(slot for slot, old in before.items() if old != slots.result(slot))
    return [*batches, *report(network.blocks, now)]


def expect_rise(network: Network, name: str) -> None:
    """Take an input for false until now, so that counters without an earlier sample count its event."""
    slots, own = network.slots, network.slots.of[name]
    for tag in slots.users[own]:
        others = set(tag.slots) - {own}
        if own in tag.edges and tag.memory is None and not any(slots.qualities[at] & BAD for at in others):
            values = tuple([False if slot == own else slots.values[slot] for slot in tag.slots])
            tag.begin(Sample(values, None, 0, 0, is_held=True))


def _tags_with_memory(network: Network) -> list[CalculatedTag]:
    """Return the tags without a scan class that depend on earlier values, also through other tags."""
    tags: dict[int, CalculatedTag] = {}
    for tag in network.tags:
        if not tag.has_own_scan and (tag.point.is_stateful or not tags.keys().isdisjoint(tag.slots)):
            tags[tag.index] = tag
    return list(tags.values())


def _mark_partial(network: Network, totals: Collection[CalculatedTag]) -> set[int]:
    """Mark totals, and return their slots."""
    slots = network.slots
    for tag in totals:
        tag.mark_partial()
        value, quality = slots.result(tag.index)
        if not quality & BAD:
            slots.set_result(tag.index, value, worst(quality, UNCERTAIN | PARTIAL))
            slots.set_gateway_time(tag.index)
    return {tag.index for tag in totals}
