"""Calculated tags, evaluated whenever one of their inputs is read, or on a scan class.

A batch evaluates each dependent tag once, however many of the tag's inputs it contains. The results are
ordinary batches: they update the image and are filtered, journaled and published.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart, columns_of
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, PARTIAL, STALE, UNCERTAIN, of_value, worst
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.virtual_evaluation import NEVER_READ
from gateway.pipeline.flow.calculated.virtual_memory import Sample
from gateway.pipeline.flow.calculated.virtual_parts import (
    CalculatedTag,
    PastStates,
    UpdateContext,
    UpdateSteps,
)
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.calculated.virtual_progress import ScanProgress
from gateway.pipeline.flow.calculated.virtual_state import RestorableEvaluator
from gateway.pipeline.flow.values.image import stale_after_ns

STALE_CHECK_NS: Final = 1_000_000_000  # interval of the check for stale inputs
_STALE: Final = UNCERTAIN | STALE


class VirtualTags(RestorableEvaluator):
    """Evaluates calculated tags and stores their inputs. It turns batches into batches and does no I/O."""

    def __init__(self, plan: VirtualPlan, *, now_ns: int) -> None:
        """Initialise the tags. Scan classes start at the monotonic time `now_ns`."""
        super().__init__(plan)
        self._due_ns: dict[str, int] = {
            source: _next_ns(now_ns, plan.every_ns[source])
            for source in self._steps
            if isinstance(source, str)
        }
        self._stale_check_ns = now_ns + STALE_CHECK_NS
        self._event_counters: Final = [
            tag
            for tag in self._tags
            if (tag.edges or ("prev" in tag.point.names and not tag.point.is_total))
            and any(isinstance(each, Layout) and each.scan not in plan.every_ns for each in tag.point.sources)
        ]

    def counted_events(self) -> list[object]:
        """Return the state of the edge counters and latches that events change, for comparison."""
        return [
            (
                memory.result,
                memory.is_partial,
                [old for slot, old in zip(tag.slots, memory.sample.values, strict=True) if slot in tag.edges],
            )
            for tag in self._event_counters
            if (memory := tag.memory) is not None
        ]

    def _end_waiting(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results that have waited for first readings which are now overdue."""
        ended = [slot for slot, due_ns in self._awaited_ns.items() if due_ns <= monotonic_ns]
        for slot in ended:
            del self._awaited_ns[slot]
        if unread := {slot for slot in ended if self._quality[slot] == NEVER_READ}:
            context, changed = (
                UpdateContext(received_ns, monotonic_ns, BatchCause.EVENT, BatchKind.EVENT),
                set[int](),
            )
            for tag in self._tags:
                has_waited = tag.point.rule is not None and not unread.isdisjoint(tag.slots)
                if not tag.is_scan_only and (has_waited or not changed.isdisjoint(tag.slots)):
                    tag.is_new = True
                    self._set_source_time(tag)
                    self._recalculate((tag,), changed, context)
            for block in self._blocks:
                if (batch := self._batch(block, changed, context)) is not None:
                    yield batch

    def reads(self, layout: Layout) -> bool:
        """Return whether the batches of a layout can have an effect on these tags."""
        return layout in self._steps or layout.is_of_spans or layout in self.plan.combined

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Process a complete batch, and yield the calculated results that it causes."""
        steps = self._steps.get(batch.layout)
        if steps is None:
            return
        steps.monotonic_ns, steps.is_stale = batch.monotonic_ns, False
        context = UpdateContext(
            batch.received_ns, batch.monotonic_ns, batch.cause, batch.kind, batch.is_retained
        )
        if batch.source_time_ns is not None:
            self._has_times = True
        if batch.columns is None:
            changed = (
                set()
                if _is_same(steps.latest, batch)
                else self._store_inputs(batch, steps.slot_by_column.items())
            )
            steps.latest = batch
            yield from self._calculate(steps, changed, context)
            return
        steps.latest = None
        if batch.part is not None:
            yield from self._after_part(batch, batch.part, steps, context)
            return
        rows: list[tuple[int, int]] = []
        seen: set[int] = set()
        for row, column in enumerate(batch.columns):
            slot = steps.slot_by_column.get(column)
            if slot is None:
                continue
            if slot in seen:  # a second event of the same point: evaluate the first so that it is not skipped
                yield from self._calculate(steps, self._store_inputs(batch, rows), context)
                rows, seen = [], set()
            rows.append((row, slot))
            seen.add(slot)
        if rows:
            yield from self._calculate(steps, self._store_inputs(batch, rows), context)

    def _after_part(
        self, batch: Batch, part: ScanPart, steps: UpdateSteps, context: UpdateContext
    ) -> Iterator[Batch]:
        """Calculate the tags whose inputs a part completes, and yield the results as parts."""
        if batch.layout not in self._progress:
            self._progress[batch.layout] = ScanProgress(steps)
        slot_of = steps.slot_by_column
        rows = {row: slot_of[column] for row, column in enumerate(columns_of(batch)) if column in slot_of}
        due = UpdateSteps(())
        due.tags, due.waiting = self._progress[batch.layout].due(part, set(rows.values())), steps.waiting
        yield from self._calculate(due, self._store_inputs(batch, rows.items()), context)
        calculated, context.kind = (
            {tag.index for tag in due.tags},
            BatchKind.EVENT,
        )  # selects only these columns
        for block in steps.blocks:
            result = self._batch(block, calculated, context) or Batch(
                layout=block.layout, values=(), columns=(), received_ns=batch.received_ns
            )
            result.kind, result.part = BatchKind.SCAN, part
            yield result

    def recall(
        self, past: Sequence[PastStates], context: UpdateContext, partial: Collection[str] = ()
    ) -> list[Batch]:
        """Pass late events and then the current values to the tags with a memory, such as a count of starts.

        Return the late results, followed by the lasting changes. The totals among the tags `partial` become
        `uncertain/partial` until a live value changes them.
        """
        values, qualities, times, doubts = self._values, self._quality, self._source_ns, self._time_quality
        tags = self._tags_with_memory()
        before = [(values[tag.index], qualities[tag.index]) for tag in tags]
        slots = {self._slot_of[name] for states in past for name in (*states.changed, *states.others)}
        current = {slot: (values[slot], qualities[slot], times[slot], doubts[slot]) for slot in slots}
        self._has_times, batches, touched = True, list[Batch](), set[int]()
        marked = {tag for tag in tags if tag.point.is_total and tag.point.shown.point.name in partial}
        for states in past:
            marked.update(tag for tag in tags if tag.is_partial)
            for name, state in (*states.others.items(), *states.changed.items()):
                values[self._slot_of[name]], qualities[self._slot_of[name]] = state
            inputs = {self._slot_of[name] for name in states.changed}
            for slot in inputs:
                times[slot], doubts[slot] = states.time_ns, states.time_quality
            touched |= inputs
            changed = self._recalculate_users(tags, inputs, context)
            for slot in changed:
                times[slot] = states.time_ns
            for block in self._blocks if changed else ():
                if (batch := self._batch(block, changed, context)) is not None:
                    batch.is_late = True
                    batches.append(batch)
            for name in states.others:
                values[self._slot_of[name]], qualities[self._slot_of[name]], *_ = current[self._slot_of[name]]
        for slot, (value, quality, _, _) in current.items():  # with the gateway's time, so no time has passed
            values[slot], qualities[slot], times[slot], doubts[slot] = value, quality, None, 0
        context = UpdateContext(context.received_ns, context.monotonic_ns, BatchCause.EVENT, BatchKind.EVENT)
        marked.update(tag for tag in tags if tag.is_partial)
        self._recalculate_users(tags, touched, context)
        self._mark_partial(tags, marked, context)
        for slot, (_, _, time_ns, doubt) in current.items():
            times[slot], doubts[slot] = time_ns, doubt
        pairs = zip(tags, before, strict=True)
        changed = {tag.index for tag, old in pairs if old != (values[tag.index], qualities[tag.index])}
        return batches + [
            b for block in self._blocks if (b := self._batch(block, changed, context)) is not None
        ]

    def _mark_partial(
        self, tags: Sequence[CalculatedTag], marked: Iterable[CalculatedTag], context: UpdateContext
    ) -> None:
        changed: set[int] = set()
        for tag in marked:
            tag.mark_partial()
            shown = self._values[tag.index], self._quality[tag.index]
            value, quality = self._calculated.get(tag.index, shown)
            if not quality & BAD:
                self._store(tag, value, worst(quality, UNCERTAIN | PARTIAL), changed)
                self._source_ns[tag.index], self._time_quality[tag.index] = None, 0
        self._recalculate_users([tag for tag in tags if tag.is_stateless], changed, context)

    def expect_rise(self, name: str) -> None:
        """Take an input for false until now, so that counters without an earlier sample count its event."""
        own = self._slot_of[name]
        for tag in self._tags:
            others = set(tag.slots) - {own} if own in tag.edges and tag.memory is None else None
            if others is not None and not any(self._quality[slot] & BAD for slot in others):
                values = tuple([False if slot == own else self._values[slot] for slot in tag.slots])
                tag.begin(Sample(values, None, 0, 0, is_held=True))

    def forget_inputs(self, names: Iterable[str]) -> None:
        """Treat these inputs as lost until their next values, which then count as changes."""
        for slot in map(self._slot_of.__getitem__, names):
            self._values[slot], self._quality[slot] = None, BAD | COMM_LOST

    def _tags_with_memory(self) -> list[CalculatedTag]:
        """Return the tags without a scan class that depend on earlier values, also through other tags."""
        tags: dict[int, CalculatedTag] = {}
        for tag in self._tags:
            if not tag.is_scan_only and (tag.point.is_stateful or not tags.keys().isdisjoint(tag.slots)):
                tags[tag.index] = tag
        return list(tags.values())

    def _recalculate_users(
        self, tags: Iterable[CalculatedTag], inputs: set[int], context: UpdateContext
    ) -> set[int]:
        """Recalculate those of `tags` that depend on `inputs`, and return the slots of changed results."""
        changed = set(inputs)
        for tag in tags:
            if not changed.isdisjoint(tag.slots):
                self._set_source_time(tag)
                self._recalculate((tag,), changed, context)
        return changed - inputs

    def requalify(self, batch: Batch, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results for inputs that became stale or current again without being read.

        Tags with a state only follow the quality, because `prev + x` must not count a value twice.
        """
        steps = self._steps.get(batch.layout)
        if steps is None:
            return
        steps.latest, changed = None, set[int]()
        for column, quality in zip(columns_of(batch), map(of_value, batch.quality_column()), strict=True):
            slot = steps.slot_by_column.get(column)
            if slot is None or self._quality[slot] & BAD:
                continue
            if (current := element_quality(self._values[slot], quality)) != self._quality[slot]:
                self._quality[slot] = current
                changed.add(slot)
        context = UpdateContext(received_ns, monotonic_ns, BatchCause.INTEGRITY, BatchKind.EVENT)
        for tag in self._tags:
            if not changed.isdisjoint(tag.slots):
                if tag.is_stateless:
                    self._recalculate((tag,), changed, context)
                else:
                    self._inherit_staleness(tag, changed)
                    if batch.part is not None:  # `due` misses this gap, because other parts still arrive
                        tag.interrupt(context)
        for block in self._blocks:
            if (result := self._batch(block, changed, context)) is not None:
                result.source_time_ns, result.time_quality = None, 0
                yield result

    def _inherit_staleness(self, tag: CalculatedTag, changed: set[int]) -> None:
        value, quality = self._calculated.get(tag.index, (self._values[tag.index], self._quality[tag.index]))
        if not quality & BAD:
            quality = 0 if quality == _STALE else quality & ~STALE
            if self.is_unsaved and tag.point.is_total:
                quality = worst(quality, UNCERTAIN)
            for slot in tag.slots:
                quality = worst(quality, self._quality[slot])
            self._store(tag, value, quality, changed)

    def due(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results of due scan classes and of tags whose inputs became stale.

        Call it at `deadline_ns`.
        """
        context = UpdateContext(received_ns, monotonic_ns)
        for name, due_ns in self._due_ns.items():
            if due_ns <= monotonic_ns:
                self._due_ns[name] = _next_ns(monotonic_ns, self.plan.every_ns[name])
                yield from self._calculate(self._steps[name], set(), context)
        if monotonic_ns >= self._stale_check_ns:
            self._stale_check_ns = monotonic_ns + STALE_CHECK_NS
            for layout in self.plan.read:
                every_ns, steps = self.plan.every_ns.get(layout.scan), self._steps[layout]
                if every_ns is None or steps.is_stale or not steps.monotonic_ns:
                    continue
                if monotonic_ns - steps.monotonic_ns > stale_after_ns(every_ns):
                    steps.is_stale, steps.latest = True, None
                    yield from self._calculate(
                        steps, self._mark_stale(steps.slot_by_column.values()), context
                    )
            yield from self._end_waiting(received_ns, monotonic_ns)
            yield from self._advance_detectors(received_ns, monotonic_ns)

    def _advance_detectors(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Advance the detectors of devices that report only changes, and yield the changed results."""
        changed: set[int] = set()
        for tag, detector in self._detectors:
            outcome = detector.repeat(received_ns, monotonic_ns)
            if outcome is None:
                continue
            score, quality = outcome
            result = (None, quality) if score is None else tag.point.shown.coerce(score, quality)
            self._store(tag, *result, changed)
            if tag.index in changed:  # the device has no timestamp for this result
                self._source_ns[tag.index], self._time_quality[tag.index] = None, 0
                self._gateway_time_ns[tag.index] = received_ns
        if changed:
            context = UpdateContext(received_ns, monotonic_ns, BatchCause.EVENT, BatchKind.EVENT)
            yield from self._propagate(changed, context)

    def deadline_ns(self) -> int:
        """Return the monotonic time at which `due` must next be called."""
        return min([self._stale_check_ns, *self._due_ns.values()])

    def _mark_stale(self, slots: Collection[int]) -> set[int]:
        fresh = {slot for slot in slots if not self._quality[slot] & BAD}
        for slot in fresh:
            self._quality[slot] = worst(self._quality[slot], _STALE)
        return fresh


def _is_same(before: Batch | None, now: Batch) -> bool:
    """Return whether a batch repeats the previous values and qualities, and neither has device times."""
    if before is None or now.source_time_ns is not None or before.source_time_ns is not None:
        return False
    return before.values == now.values and before.quality == now.quality


def _next_ns(now_ns: int, every_ns: int) -> int:
    """Return the next multiple of the period after `now_ns`. Missed periods are skipped."""
    return (now_ns // every_ns + 1) * every_ns
