"""Offers and replaces the state of calculated tags: for reloads, restarts, takeovers and overrides."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from typing import TypeGuard

from msgspec.structs import replace

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Value
from gateway.core.quality import BAD, GOOD, UNCERTAIN, Quality, of_value
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.counters import count_of, saved_value
from gateway.pipeline.flow.calculated.snapshot import Cause, RunningTag, StateSnapshot, Total, by_identity
from gateway.pipeline.flow.calculated.virtual_evaluation import NEVER_READ, Evaluator
from gateway.pipeline.flow.calculated.virtual_memory import Memory, Sample
from gateway.pipeline.flow.calculated.virtual_parts import CalculatedTag, UpdateContext
from gateway.pipeline.flow.conversion.expressions import is_arithmetic
from gateway.pipeline.flow.values.image import STALE_GRACE_NS, Image, stale_after_ns


class RestorableEvaluator(Evaluator):
    """An evaluator whose state can be passed to another, or overridden."""

    def snapshot(self, cause: Cause, now_ns: int) -> StateSnapshot:
        """Return the state that `cause` passes on. After a reload, only the successor may use the tags."""
        totals = by_identity(total for tag in self._tags if (total := _total_of(tag, cause, now_ns)))
        if cause is not Cause.RELOAD:
            return StateSnapshot(totals)
        values, qualities = self._values, self._quality
        running = {
            tag.point.reload_key: RunningTag(
                tag, (values[tag.index], qualities[tag.index]), self._calculated.get(tag.index)
            )
            for tag in self._tags
        }
        slots = self._slot_of.items() if self.plan.quality_aware else ()
        unread = {name: self._awaited_ns.get(slot) for name, slot in slots if qualities[slot] == NEVER_READ}
        published = {block.layout for block in self._blocks if block.has_published}
        return StateSnapshot(totals, running, unread, published, self.is_unsaved)

    def resume(
        self, snapshot: StateSnapshot, cause: Cause, image: Image, received_ns: int, monotonic_ns: int
    ) -> Iterable[Batch]:
        """Continue from a snapshot, and return the results that no scan will correct."""
        if cause is Cause.TAKEOVER:
            now = UpdateContext(received_ns, monotonic_ns, BatchCause.EVENT, BatchKind.EVENT)
            return self._continue_totals(snapshot, now)
        self._load_inputs(image)
        for tag in self._tags:
            before = snapshot.running.get(tag.point.reload_key)
            if (total := snapshot.total_of(tag.point)) is not None:
                tag.saved = total.count
                if tag.detector is not None and (learned := saved_value(tag.point, total.count)) is not None:
                    tag.detector.restore(str(learned))
                if before is None and total.count.readings:
                    tag.memory = _memory_of_readings(tag, dict(total.count.readings))
            if before is not None:
                self._continue_tag(tag, before)
        for block in self._blocks:
            block.has_published = block.layout in snapshot.published
        self.is_unsaved = snapshot.is_unsaved
        if self.plan.quality_aware:
            self._await_first_readings(snapshot.unread, monotonic_ns)
        return ()

    def _load_inputs(self, image: Image) -> None:
        for layout in self.plan.read:
            steps = self._steps[layout]
            for reading in image.snapshot(layout).view().readings():
                slot = self._slot_of.get(reading.point.name)
                if slot is not None:
                    self._values[slot] = reading.value
                    self._quality[slot] = element_quality(reading.value, of_value(reading.quality))
                    self._source_ns[slot] = reading.source_time_ns
                    self._has_times |= reading.source_time_ns is not None
                    steps.monotonic_ns = max(steps.monotonic_ns, reading.monotonic_ns)

    def _continue_tag(self, tag: CalculatedTag, before: RunningTag) -> None:
        """Continue the same tag from before a reload, after which its pattern may match more inputs."""
        old, point = before.tag, tag.point
        if tag.detector is not None and old.detector is not None:
            tag.detector.adopt(old.detector)
        if old.memory is not None:
            tag.memory = old.memory.for_point(point)
        is_same = (old.point.inputs, old.point.shown.point) == (point.inputs, point.shown.point)
        tag.is_new = old.is_new or not is_same
        self._values[tag.index], self._quality[tag.index] = before.shown
        if before.hidden is not None:
            self._forced[tag.index], self._calculated[tag.index] = before.shown, before.hidden

    def _await_first_readings(self, unread: Mapping[str, int | None], now_ns: int) -> None:
        """Give unread inputs time before they count as bad, so that a start reports no device as lost.

        An input that was already `unread` before a reload keeps its deadline.
        """
        awaited, periods = self._awaited_ns, self.plan.every_ns
        for layout in self.plan.read:
            wait_ns = stale_after_ns(periods[layout.scan]) if layout.scan in periods else STALE_GRACE_NS
            awaited.update(dict.fromkeys(self._steps[layout].slot_by_column.values(), now_ns + wait_ns))
        for tag in self._tags:
            scans_ns = [periods[source] for source in tag.point.sources if isinstance(source, str)]
            inputs_ns = max([now_ns, *(awaited.get(slot, 0) for slot in tag.slots)])
            awaited[tag.index] = inputs_ns + 2 * max(scans_ns, default=0)  # a rate needs two scans
        for name in unread.keys() & self._slot_of.keys():
            if (due_ns := unread[name]) is None:
                awaited.pop(self._slot_of[name], None)
            else:
                awaited[self._slot_of[name]] = due_ns

    def _continue_totals(self, snapshot: StateSnapshot, now: UpdateContext) -> Iterator[Batch]:
        """Let running tags continue from the other gateway's totals, and yield the results."""
        changed: set[int] = set()
        for tag in self._tags:
            total = snapshot.total_of(tag.point)
            if total is None or (value := saved_value(tag.point, total.count)) is None:
                continue
            tag.saved, tag.memory = total.count, _memory_from(total, value, tag, now)
            quality = self._calculated.get(tag.index, (None, self._quality[tag.index]))[1]
            if tag.memory is None or quality & BAD:
                continue
            # The result of the partner's earlier scan would make a polled total seem to run backwards.
            if tag.memory.sample.is_held or total.age_ns is None:
                self._store(tag, value, quality, changed)
        if changed:
            dependants = [tag for tag in self._tags if tag.is_stateless]  # others would count a sample twice
            self._recalculate(dependants, changed, now)
            yield from (
                batch for block in self._blocks if (batch := self._batch(block, changed, now)) is not None
            )

    def set_unsaved(self, received_ns: int, monotonic_ns: int, *, is_unsaved: bool) -> Iterator[Batch]:
        """Set `is_unsaved`, and yield the results whose quality this changes."""
        self.is_unsaved = is_unsaved
        context, changed = (
            UpdateContext(received_ns, monotonic_ns, BatchCause.INTEGRITY, BatchKind.EVENT),
            set[int](),
        )
        for tag in self._tags:
            value, quality = self._calculated.get(
                tag.index, (self._values[tag.index], self._quality[tag.index])
            )
            has_changed_input = not changed.isdisjoint(tag.slots)
            if tag.is_stateless and has_changed_input:
                self._recalculate((tag,), changed, context)
            elif (tag.point.is_total or has_changed_input) and quality in {GOOD, UNCERTAIN}:
                quality = UNCERTAIN if is_unsaved else GOOD
                for slot in tag.slots:
                    if self._quality[slot]:
                        quality = UNCERTAIN
                self._store(tag, value, quality, changed)
        for block in self._blocks if changed else ():
            if (batch := self._batch(block, changed, context)) is not None:
                batch.source_time_ns, batch.time_quality = None, 0
                yield batch

    def initial_values(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield initial results for tags that are new or have moved to another layout.

        Call it after `resume`.
        """
        context = UpdateContext(received_ns, monotonic_ns)
        for tag in self._tags:
            if tag.is_new and tag.is_stateless:
                self._recalculate((tag,), set(), context)
        for block in self._blocks:
            if not block.has_published and (batch := self._batch(block, set(), context)) is not None:
                yield batch

    def force(self, values: Mapping[str, tuple[Value, Quality]]) -> None:
        """Set the operator overrides of calculated tags, by device/tag. Dependent tags use these values.

        Batches still carry the calculated values; the caller substitutes the overrides. `propagate_overrides`
        yields the resulting changes.
        """
        true, self._forced, self._calculated = self._calculated, {}, {}
        for tag in self._tags:
            current = (self._values[tag.index], self._quality[tag.index])
            now = true.get(tag.index, current)
            forced = values.get(tag.point.shown.point.name)
            if forced is not None:
                self._forced[tag.index], self._calculated[tag.index] = forced, now
            self._values[tag.index], self._quality[tag.index] = forced or now
            tag.is_new = True
            if current != (forced or now):
                self._changed_by_force.add(tag.index)

    def propagate_overrides(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the recalculated tags that depend on overrides which `force` has changed."""
        overridden, self._changed_by_force = self._changed_by_force, set()
        if overridden:
            context = UpdateContext(received_ns, monotonic_ns, BatchCause.EVENT, BatchKind.EVENT)
            yield from self._propagate(set(overridden), context, unreported=overridden)


def _total_of(tag: CalculatedTag, cause: Cause, now_ns: int) -> Total | None:
    """Return the state of a tag that `cause` passes on, if it has any."""
    point, memory = tag.point, tag.memory
    if "prev" not in point.names:
        if tag.detector is None or cause is Cause.TAKEOVER:
            return None
        return Total(count_of(point, tag.detector.saved_state()))
    if point.key is None or not isinstance(value := tag.prev, bool | int | float | str):
        return None
    count = replace(count_of(point, value), is_partial=True) if tag.is_partial else count_of(point, value)
    if memory is None:
        return Total(count)
    # After a restart, a device may repeat older events. A plain difference undoes that drop, but a condition
    # can take it for a reset.
    has_step = tag.edges or not memory.sample.is_held or is_arithmetic(point.shown.expression.tree)
    # `dt` omits the time in between, and a partial count may already include the edge that is still open.
    if cause is Cause.RESTART and has_step and "dt" not in point.names and not count.is_partial:
        inputs = zip(point.input_keys, point.inputs, memory.sample.values, strict=True)
        readings = [(key, old) for key, source, old in inputs if source.is_before and _is_storable(old)]
        count = replace(count, readings=tuple(readings))
    return Total(
        count,
        is_counting=not memory.is_interrupted,
        inputs=memory.sample.values,
        age_ns=now_ns - memory.sample.monotonic_ns,
        source_ns=memory.sample.source_ns,
        origin=point.key.origin,
    )


def _is_storable(value: Value) -> TypeGuard[bool | int | float | str]:
    return math.isfinite(value) if isinstance(value, float) else isinstance(value, int | str)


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
    memory.interrupt(0, 0)
    return memory


def _memory_from(total: Total, value: Value, tag: CalculatedTag, now: UpdateContext) -> Memory | None:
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
