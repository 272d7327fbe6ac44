"""Passes the state of calculated tags on: for a reload, a restart or a takeover."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from msgspec.structs import replace

from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, COMM_LOST, is_awaited, of_value
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.calculated_tag import CalculatedTag
from gateway.pipeline.flow.calculated.counters import count_of, saved_value
from gateway.pipeline.flow.calculated.engine import Calculator
from gateway.pipeline.flow.calculated.instants import Instant
from gateway.pipeline.flow.calculated.memory import Memory, Sample
from gateway.pipeline.flow.calculated.network import Network, report
from gateway.pipeline.flow.calculated.slots import NEVER_READ
from gateway.pipeline.flow.calculated.snapshot import Cause, RunningTag, StateSnapshot, Total, by_identity
from gateway.pipeline.flow.values.image import STALE_GRACE_NS, Image, stale_after_ns


def take_snapshot(network: Network, cause: Cause, now_ns: int) -> StateSnapshot:
    """Return the state that `cause` passes on. After a reload, only the successor may use the tags."""
    totals = by_identity(total for tag in network.tags if (total := _total_of(tag, cause, now_ns)))
    slots = network.slots
    if cause is not Cause.RELOAD:
        return StateSnapshot(totals)
    running = {
        tag.point.reload_key: RunningTag(
            tag,
            (slots.values[tag.index], slots.qualities[tag.index]),
            slots.hidden.get(tag.index),
            slots.bounds.get(tag.index),
        )
        for tag in network.tags
    }
    unread = {
        name: network.evaluator.awaited_ns.get(slot)
        for name, slot in (slots.of.items() if network.plan.quality_aware else ())
        if slots.qualities[slot] == NEVER_READ
    }
    published = {block.layout for block in network.blocks if block.has_published}
    return StateSnapshot(totals, running, unread, published, network.evaluator.is_unsaved)


def resume(
    calculator: Calculator, snapshot: StateSnapshot, cause: Cause, image: Image, now: Instant
) -> Iterable[Batch]:
    """Continue from a snapshot, and return the results that no scan will correct."""
    network = calculator.network
    if cause is Cause.TAKEOVER:
        return _continue_totals(calculator, snapshot, now)
    _load_inputs(network, image)
    for tag in network.tags:
        before = snapshot.running.get(tag.point.reload_key)
        if (total := snapshot.total_of(tag.point)) is not None:
            tag.saved = total.count
            tag.has_missed_input = _has_missed_input(tag, before, cause)
            if tag.detector is not None and (learned := saved_value(tag.point, total.count)) is not None:
                tag.detector.restore(str(learned))
            if before is None and total.count.readings:
                tag.memory = _memory_of_readings(tag, dict(total.count.readings))
        if before is not None:
            _continue_tag(calculator, tag, before)
    for block in network.blocks:
        block.has_published = block.layout in snapshot.published
    network.evaluator.is_unsaved = snapshot.is_unsaved
    if network.plan.quality_aware:
        _await_first_readings(network, snapshot.unread, now.monotonic_ns)
    return ()


def follow_messages(calculator: Calculator, snapshot: StateSnapshot, messages: Collection[Layout]) -> None:
    """After a reload, let results follow the inputs in `messages` at once, since no message may come."""
    network, slots = calculator.network, calculator.network.slots
    pushed = {layout for layout in network.inputs if layout in messages}
    if not pushed:
        return
    inputs = [slot for layout in pushed for slot in network.inputs[layout].slot_of.values()]
    unread = {slot for slot in inputs if slots.qualities[slot] == NEVER_READ}
    for tag in network.tags:
        if not unread.isdisjoint(tag.slots):
            tag.is_outdated = True
            if slots.qualities[tag.index] == NEVER_READ:  # no change will reach its users
                unread.add(tag.index)
    results = {old.tag.point.shown.point.name: old.hidden or old.shown for old in snapshot.running.values()}
    polled = {layout for layout, source in network.inputs.items() if source.every_ns}
    for name, tag in network.named.items():
        is_pushed = not pushed.isdisjoint(tag.point.sources) and polled.isdisjoint(tag.point.sources)
        if is_pushed and tag.is_stateless and name in results and not is_awaited(results[name][1]):
            calculator.held_results[tag] = results[name]


def _has_missed_input(tag: CalculatedTag, before: RunningTag | None, cause: Cause) -> bool:
    """Return whether a tag loses a step if it continues from its saved value alone."""
    if before is None:
        return cause is Cause.RESTART or tag.point.needs_previous_sample or "dt" in tag.point.names
    old = before.tag
    return old.has_missed_input or old.memory is not None or old.prev != tag.prev


def _load_inputs(network: Network, image: Image) -> None:
    slots = network.slots
    for layout, source in network.inputs.items():
        for reading in image.snapshot(layout).view().readings():
            if (slot := slots.of.get(reading.point.name)) is not None:
                slots.set(slot, reading.value, element_quality(reading.value, of_value(reading.quality)))
                slots.source_ns[slot] = reading.source_time_ns
                slots.has_times |= reading.source_time_ns is not None
                source.is_silent |= bool(reading.quality & COMM_LOST)
                if reading.monotonic_ns:
                    source.read_ns = max(source.read_ns, reading.monotonic_ns)


def _continue_tag(calculator: Calculator, tag: CalculatedTag, before: RunningTag) -> None:
    """Continue the same tag from before a reload, after which its pattern may match more inputs."""
    old, point, network = before.tag, tag.point, calculator.network
    if tag.detector is not None and old.detector is not None:
        tag.detector.adopt(old.detector)
    if old.memory is not None and point.is_stateful:
        tag.memory = old.memory.for_point(point)
        if old.memory.shows_gap and old.memory.sample.is_held:
            network.evaluator.showing_gaps.add(tag)
    is_same = (old.point.inputs, old.point.shown.point) == (point.inputs, point.shown.point)
    tag.is_outdated, tag.wait_ns = old.is_outdated or not is_same, old.wait_ns
    network.slots.set(tag.index, *before.shown)
    if before.hidden is not None:
        network.slots.hidden[tag.index] = before.hidden
    if before.bound is not None:
        network.slots.bounds[tag.index], tag.is_outdated = before.bound, True
    if old.joint and old.joint.scan.instant and tag.joint and not tag.joint.is_open:
        tag.joint.continue_from(old.joint, old.joint.scan.instant)
        calculator.wait_for(tag.joint)


def _await_first_readings(network: Network, unread: Mapping[str, int | None], now_ns: int) -> None:
    """Give unread inputs time before they count as bad, so that a start reports no device as lost.

    An input that was already `unread` before a reload keeps its deadline.
    """
    awaited, periods, slot_of = network.evaluator.awaited_ns, network.plan.every_ns, network.slots.of
    for layout, source in network.inputs.items():
        wait_ns = stale_after_ns(periods[layout.scan]) if layout.scan in periods else STALE_GRACE_NS
        awaited.update(dict.fromkeys(source.slot_of.values(), now_ns + wait_ns))
    for tag in network.tags:
        scans_ns = [periods[name] for name in tag.point.sources if isinstance(name, str)]
        inputs_ns = max([now_ns, *(awaited.get(slot, 0) for slot in tag.slots)])
        awaited[tag.index] = inputs_ns + 2 * max(scans_ns, default=0)  # a rate needs two scans
    for name in unread.keys() & slot_of.keys():
        if (due_ns := unread[name]) is None:
            awaited.pop(slot_of[name], None)
        else:
            awaited[slot_of[name]] = due_ns


def _continue_totals(calculator: Calculator, snapshot: StateSnapshot, now: Instant) -> Iterator[Batch]:
    """Let running tags continue from the other gateway's totals, and yield the results."""
    network, slots, changed = calculator.network, calculator.network.slots, list[int]()
    # The partner's total may include the pending events already.
    yield from calculator.pending.end_if(lambda tag: snapshot.total_of(tag.point))
    for tag in network.tags:
        total = snapshot.total_of(tag.point)
        if total is None or (value := saved_value(tag.point, total.count)) is None:
            continue
        tag.saved, tag.memory = total.count, _memory_from(total, value, tag, now)
        tag.has_missed_input = True
        quality = slots.result(tag.index)[1]
        if tag.memory is None or quality & BAD:
            continue
        # The result of the partner's earlier scan would make a polled total seem to run backwards.
        if tag.memory.sample.is_held or total.age_ns is None:
            slots.set_result(tag.index, value, quality)
            changed.append(tag.index)
    if changed:
        stateless = [tag for tag in network.tags if tag.is_stateless]  # others would count a sample twice
        network.spread(changed, lambda tag: network.evaluator.calculate((tag,), now), among=stateless)
        yield from report(network.blocks, now)


def _total_of(tag: CalculatedTag, cause: Cause, now_ns: int) -> Total | None:
    """Return the state of a tag that `cause` passes on, if it has any."""
    point, memory = tag.point, tag.memory
    if "prev" not in point.names:
        if tag.detector is None or cause is Cause.TAKEOVER:
            return None
        return Total(count_of(point, tag.detector.saved_state()))
    if (count := tag.count(is_for_restart=cause is Cause.RESTART)) is None:
        return None
    if memory is None or point.key is None:
        return Total(count)
    return Total(
        count,
        is_counting=not memory.is_interrupted,
        inputs=memory.sample.values,
        age_ns=now_ns - memory.sample.monotonic_ns,
        source_ns=memory.sample.source_ns,
        origin=point.key.origin,
    )


def _memory_of_readings(tag: CalculatedTag, readings: Mapping[tuple[str, str, str], Value]) -> Memory | None:
    """Return the memory from before a restart or rename, unless the calculation or an origin has changed."""
    point = tag.point
    renamed = [(key[2], value) for key, value in readings.items() if key not in point.input_keys]
    by_origin = dict(renamed) if len(dict(renamed)) == len(renamed) else {}
    values = tuple([readings.get(key, by_origin.get(key[2])) for key in point.input_keys])
    if saved_value(point, tag.saved) is None or any(
        source.is_before and value is None for source, value in zip(point.inputs, values, strict=True)
    ):
        return None
    memory = Memory(point, tag.prev, Sample(values, None, 0, 0, is_held=False))
    memory.is_partial = tag.is_partial
    memory.interrupt(0, 0)
    return memory


def _memory_from(total: Total, value: Value, tag: CalculatedTag, now: Instant) -> Memory | None:
    """Return the memory with which a tag continues from the other gateway's total, which has this value."""
    memory, key = tag.memory, tag.point.key
    assert key is not None
    inputs = total.inputs
    if inputs is not None and (len(inputs) != len(tag.slots) or total.origin not in {"", key.origin}):
        inputs = None
    if memory is not None and not memory.is_interrupted:
        memory.result, memory.is_partial = value, total.count.is_partial
        if total.is_counting and total.age_ns is not None:  # `dt` continues where the value ends
            sampled_ns = now.monotonic_ns - total.age_ns
            own = memory.sample
            if inputs is None or own.is_held or own.monotonic_ns >= sampled_ns:
                inputs = own.values  # otherwise they are older than the total, as while reading is paused
            memory.sample = replace(own, values=inputs, monotonic_ns=sampled_ns, source_ns=total.source_ns)
        return memory
    if inputs is None:
        return None
    # With this gateway's older `prev(tag)`, the rise of a counter since then would be added twice.
    sample = Sample(inputs, total.source_ns, now.received_ns, now.monotonic_ns, is_held=False)
    memory = Memory(tag.point, value, sample)
    memory.is_partial = total.count.is_partial
    memory.interrupt(now.received_ns, now.monotonic_ns)
    return memory
