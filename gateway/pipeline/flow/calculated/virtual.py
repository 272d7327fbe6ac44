"""Calculated tags, evaluated whenever one of their inputs is read, or on a scan class.

A batch evaluates each dependent tag once, however many of the tag's inputs it contains. The results are
ordinary batches: they update the image and are filtered, journaled and published.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch, Cause, Kind, Part
from gateway.core.point import Value
from gateway.core.quality import BAD, INVALID, NOT_YET_READ, STALE, UNCERTAIN, Quality, of_value, worst
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.counters import Count, count_of, initial_value
from gateway.pipeline.flow.calculated.virtual_memory import Memory, Sample
from gateway.pipeline.flow.calculated.virtual_parts import (
    CalculatedTag,
    CombinedTags,
    ResultBlock,
    UpdateContext,
    UpdateSteps,
)
from gateway.pipeline.flow.calculated.virtual_plan import Source, VirtualPlan
from gateway.pipeline.flow.calculated.virtual_progress import ScanProgress
from gateway.pipeline.flow.expressions import CLASSES
from gateway.pipeline.flow.image import Image, stale_after_ns
from gateway.pipeline.flow.reporting.batch_rows import columns_of
from gateway.pipeline.flow.reporting.report import picker

if TYPE_CHECKING:
    from gateway.pipeline.flow.calculated.detectors import DetectorRunner
    from gateway.pipeline.flow.calculated.shared_totals import Total

NEVER_READ: Final = BAD | NOT_YET_READ
STALE_CHECK_NS: Final = 1_000_000_000  # interval of the check for stale inputs
IN_TRANSIT_NS: Final = 1_000_000_000  # an event delayed by up to this long does not count as late
TOGETHER_SHARE: Final = 4  # tags are evaluated one by one if fewer than a quarter may have changed
_STALE: Final = UNCERTAIN | STALE


class VirtualTags:
    """Evaluates calculated tags and stores their inputs. It turns batches into batches and does no I/O."""

    def __init__(self, plan: VirtualPlan, *, now_ns: int, counts: Iterable[Count] = ()) -> None:
        """Initialise the tags.

        Scan classes start at the monotonic time `now_ns`; `counts` is the state before a restart.
        """
        # entries without a slash do not belong to a tag
        self._counts = {count.tag: count for count in counts if "/" in count.tag}
        self.plan: Final = plan
        self._slot_of: dict[str, int] = {}
        names = [source.tag for point in plan.points for source in point.inputs]
        for name in (*names, *(point.shown.point.name for point in plan.points)):
            self._slot_of.setdefault(name, len(self._slot_of))
        count = len(self._slot_of)
        self._values: list[Value] = [None] * count
        self._quality: list[Quality] = [NEVER_READ] * count
        self._source_ns: list[int | None] = [None] * count
        self._gateway_time_ns = [0] * count  # time of results that have the gateway's timestamp; otherwise 0
        self._time_quality: list[Quality] = [0] * count
        self._has_times = False  # whether any device has ever supplied a timestamp
        self._classes: dict[int, type | tuple[type, ...]] = {}  # expected Python types of the device values
        self._forced: dict[int, tuple[Value, Quality]] = {}
        self._calculated: dict[int, tuple[Value, Quality]] = {}  # calculated values of overridden tags
        self._changed_by_force: set[int] = set()  # slots changed by `force` and not yet propagated
        self._steps: dict[Source, UpdateSteps] = {}
        self._progress: dict[Source, ScanProgress] = {}  # of the layouts that are read in parts
        self._blocks: list[ResultBlock] = []
        self._tags = [
            CalculatedTag(
                point,
                self._slot_of[point.shown.point.name],
                tuple([self._slot_of[i.tag] for i in point.inputs]),
            )
            for point in plan.points
        ]
        for tag in self._tags:
            if tag.detector is not None and (saved := initial_value(tag.point, self._counts)) is not None:
                tag.detector.restore(str(saved))
        self._detectors = [(tag, tag.detector) for tag in self._tags if tag.detector is not None]
        self._arrange()
        self._due_ns: dict[str, int] = {
            source: _next_ns(now_ns, plan.every_ns[source])
            for source in self._steps
            if isinstance(source, str)
        }
        self._stale_check_ns = now_ns + STALE_CHECK_NS

    def _arrange(self) -> None:
        for layout in self.plan.read:
            picks = [(column, self._slot_of[point.name]) for column, point in enumerate(layout.points)
                     if point.name in self._slot_of]  # fmt: skip
            self._steps[layout] = UpdateSteps(picks)
            for column, slot in picks:
                self._classes[slot] = CLASSES.get(layout.points[column].type, list)
        for tag in self._tags:
            for source in tag.point.sources:
                self._steps.setdefault(source, UpdateSteps(())).tags.append(tag)
        sources = {tag.point.shown.point.name: tag.point.sources for tag in self._tags}
        for layout in self.plan.layouts:
            block = ResultBlock(layout, tuple([self._slot_of[point.name] for point in layout.points]))
            self._blocks.append(block)
            for source in sources[layout.points[0].name]:
                self._steps[source].blocks.append(block)
        self._arrange_accumulators()
        for steps in self._steps.values():
            alone = [tag for tag in steps.tags if tag.is_simple and self._classes.keys() >= set(tag.slots)]
            steps.build_fast_path(alone)

    def _arrange_accumulators(self) -> None:
        """Register each accumulator that has a scan class with the other sources that change its inputs."""
        waiting = [tag for tag in self._tags if tag.has_scanned_dt and "prev" in tag.point.names]
        if not waiting:
            return
        sources: dict[int, Collection[Source]] = {tag.place: tag.point.sources for tag in self._tags}
        for layout in self.plan.read:
            sources.update(dict.fromkeys(self._steps[layout].slot_by_column.values(), (layout,)))
        for tag in waiting:
            for source in {
                source for slot in tag.slots for source in sources.get(slot, ())
            } - tag.point.sources:
                self._steps[source].waiting.append(tag)

    def counts(self) -> list[Count]:
        """Return the state to persist: the results of tags that use `prev`, and what detectors have learned.

        A tag that has no value yet keeps its start value.
        """
        counts: list[Count] = []
        for tag in self._tags:
            if tag.detector is not None:
                counts.append(count_of(tag.point, tag.detector.saved_state()))
            if "prev" in tag.point.names:
                value = initial_value(tag.point, self._counts) if tag.memory is None else tag.memory.result
                if isinstance(value, bool | int | float | str):
                    counts.append(count_of(tag.point, value))
        return counts

    def totals(self, now_ns: int) -> Iterator[Total]:
        """Yield the state of the tags that use `prev`, for the other gateway of a pair."""
        from gateway.pipeline.flow.calculated.shared_totals import total_of

        for tag in self._tags:
            if "prev" in tag.point.names:
                value = initial_value(tag.point, self._counts) if tag.memory is None else tag.memory.result
                if isinstance(value, bool | int | float | str):
                    yield total_of(tag, value, now_ns)

    def adopt_totals(
        self, totals: Mapping[str, Total], received_ns: int, monotonic_ns: int
    ) -> Iterator[Batch]:
        """Continue from another gateway's totals, by identity. Yield results that no scan will correct."""
        from gateway.pipeline.flow.calculated.shared_totals import adopt_total

        context, changed = UpdateContext(received_ns, monotonic_ns, Cause.EVENT, Kind.EVENT), set[int]()
        for tag in self._tags:
            total = None if tag.point.key is None else totals.get(tag.point.key.identity)
            if total is None or not adopt_total(tag, total, context):
                continue
            self._counts[total.count.tag] = total.count
            quality = self._calculated.get(tag.place, (None, self._quality[tag.place]))[1]
            if tag.memory is None or quality & BAD:
                continue
            # The result of the partner's earlier scan would make a polled total seem to run backwards.
            if tag.memory.sample.is_held or total.age_ns is None:
                self._store(tag, tag.memory.result, quality, changed)
        if changed:
            dependants = [tag for tag in self._tags if tag.is_stateless]  # others would count a sample twice
            self._recalculate(dependants, changed, context)
            yield from (
                batch for block in self._blocks if (batch := self._batch(block, changed, context)) is not None
            )

    def adopt(self, other: VirtualTags | None, image: Image) -> None:
        """After a reload, load the inputs from the image and copy the state of
        unchanged tags from `other`.
        """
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
        if other is not None:
            self._copy_state(other)

    def _copy_state(self, other: VirtualTags) -> None:
        self._counts = {count.tag: count for count in other.counts()} | self._counts
        previous_tags = {tag.point.reload_key: tag for tag in other._tags}
        for tag in self._tags:
            before = previous_tags.get(tag.point.reload_key)
            if before is not None:
                tag.copy_state_from(before)
                self._values[tag.place] = other._values[before.place]
                self._quality[tag.place] = other._quality[before.place]
                if before.place in other._forced:
                    self._forced[tag.place] = other._forced[before.place]
                    self._calculated[tag.place] = other._calculated[before.place]

        blocks = {block.layout: block for block in other._blocks}
        for block in self._blocks:
            if block.layout in blocks:
                block.has_published = blocks[block.layout].has_published

    def initial_values(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield initial results for tags that are new or have moved to another layout.

        Call it after `adopt`.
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
            current = (self._values[tag.place], self._quality[tag.place])
            now = true.get(tag.place, current)
            forced = values.get(tag.point.shown.point.name)
            if forced is not None:
                self._forced[tag.place], self._calculated[tag.place] = forced, now
            self._values[tag.place], self._quality[tag.place] = forced or now
            tag.is_new = True
            if current != (forced or now):
                self._changed_by_force.add(tag.place)

    def propagate_overrides(self, received_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the recalculated tags that depend on overrides which `force` has changed."""
        overridden, self._changed_by_force = self._changed_by_force, set()
        if overridden:
            context = UpdateContext(received_ns, monotonic_ns, Cause.EVENT, Kind.EVENT)
            yield from self._propagate(set(overridden), context, unreported=overridden)

    def _propagate(
        self, changed: set[int], context: UpdateContext, *, unreported: Collection[int] = ()
    ) -> Iterator[Batch]:
        """Recalculate the tags that depend on `changed`, and yield all changes as events."""
        for tag in self._tags:
            if not (tag.is_scan_only or changed.isdisjoint(tag.slots)):
                if self._has_times:
                    self._set_source_time(tag)
                self._recalculate((tag,), changed, context)
            elif tag.has_scanned_dt and "prev" in tag.point.names and not changed.isdisjoint(tag.slots):
                tag.advance(self._values, self._quality, context)
        reported = changed.difference(unreported)
        for block in self._blocks:
            if (batch := self._batch(block, reported, context)) is not None:
                yield batch

    # Batch and timer handlers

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
        self, batch: Batch, part: Part, steps: UpdateSteps, context: UpdateContext
    ) -> Iterator[Batch]:
        """Calculate the tags whose inputs a part completes, and yield the results as parts."""
        if batch.layout not in self._progress:
            self._progress[batch.layout] = ScanProgress(steps)
        slot_of = steps.slot_by_column
        rows = {row: slot_of[column] for row, column in enumerate(columns_of(batch)) if column in slot_of}
        due = UpdateSteps(())
        due.tags, due.waiting = self._progress[batch.layout].due(part, set(rows.values())), steps.waiting
        yield from self._calculate(due, self._store_inputs(batch, rows.items()), context)
        calculated, context.kind = {tag.place for tag in due.tags}, Kind.EVENT  # selects only these columns
        for block in steps.blocks:
            result = self._batch(block, calculated, context) or Batch(
                layout=block.layout, values=(), columns=(), received_ns=batch.received_ns
            )
            result.kind, result.part = Kind.SCAN, part
            yield result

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
        context = UpdateContext(received_ns, monotonic_ns, Cause.INTEGRITY, Kind.EVENT)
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
        value, quality = self._calculated.get(tag.place, (self._values[tag.place], self._quality[tag.place]))
        if not quality & BAD:
            quality = 0 if quality == _STALE else quality & ~STALE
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
            if tag.place in changed:  # the device has no timestamp for this result
                self._source_ns[tag.place], self._time_quality[tag.place] = None, 0
                self._gateway_time_ns[tag.place] = received_ns
        if changed:
            context = UpdateContext(received_ns, monotonic_ns, Cause.EVENT, Kind.EVENT)
            yield from self._propagate(changed, context)

    def deadline_ns(self) -> int:
        """Return the monotonic time at which `due` must next be called."""
        return min([self._stale_check_ns, *self._due_ns.values()])

    # Internals

    def _store_inputs(self, batch: Batch, rows: Iterable[tuple[int, int]]) -> set[int]:
        """Store the given (row, slot) pairs of a batch, and return the slots whose
        value or quality changed.
        """
        values, quality, sources, doubts = (
            self._values,
            batch.quality,
            batch.source_time_ns,
            batch.time_quality,
        )
        changed = set()
        for row, slot in rows:
            value = batch.values[row]
            row_quality = (quality[row] if isinstance(quality, tuple) else quality) if quality else 0
            if row_quality and (row_quality := of_value(row_quality)):
                row_quality = element_quality(value, row_quality)
            if value != values[slot] or row_quality != self._quality[slot]:
                if not row_quality & BAD and not isinstance(value, self._classes[slot]):
                    value, row_quality = None, worst(row_quality, BAD | INVALID)
                values[slot], self._quality[slot] = value, row_quality
                changed.add(slot)
            if self._has_times:
                self._source_ns[slot] = sources[row] if isinstance(sources, tuple) else sources
                self._time_quality[slot] = doubts[row] if isinstance(doubts, tuple) else doubts
        return changed

    def _mark_stale(self, slots: Collection[int]) -> set[int]:
        fresh = {slot for slot in slots if not self._quality[slot] & BAD}
        for slot in fresh:
            self._quality[slot] = worst(self._quality[slot], _STALE)
        return fresh

    def _calculate(self, steps: UpdateSteps, changed: set[int], context: UpdateContext) -> Iterator[Batch]:
        tags = steps.tags
        if steps.fast_path is not None and self._calculate_together(steps.fast_path, changed):
            tags = steps.slow_path_tags
        if self._has_times:
            for tag in steps.tags:
                self._set_source_time(tag)
        self._recalculate(tags, changed, context)
        for tag in steps.waiting:
            if not changed.isdisjoint(tag.slots):
                tag.advance(self._values, self._quality, context)
        if self._has_times:
            for tag in steps.tags:
                is_ours = self._source_ns[tag.place] is None and not self._quality[tag.place] & BAD
                self._gateway_time_ns[tag.place] = context.received_ns if is_ours else 0
        for block in steps.blocks:
            batch = self._batch(block, changed, context)
            if batch is not None:
                yield batch

    def _recalculate(self, tags: Iterable[CalculatedTag], changed: set[int], context: UpdateContext) -> None:
        """Recalculate the tags that may have changed, and add those that did to `changed`."""
        values, qualities = self._values, self._quality
        for tag in tags:
            # A detector must not count an unchanged value again because another point had an event.
            is_settled = tag.is_stateless or (
                tag.detector is not None and tag.detector.is_change_driven and context.is_change_driven
            )
            if is_settled and not tag.is_new and changed.isdisjoint(tag.slots):
                continue
            value, quality = self._result(tag, context)
            tag.is_new = False
            if tag.place in self._forced:
                self._store(tag, value, quality, changed)
            elif value != values[tag.place] or quality != qualities[tag.place]:  # `_store`, inlined for speed
                values[tag.place], qualities[tag.place] = value, quality
                changed.add(tag.place)

    def _store(self, tag: CalculatedTag, value: Value, quality: Quality, changed: set[int]) -> None:
        """Store a result, and add its slot to `changed` if it differs from the previous one."""
        if tag.place in self._forced:
            if self._calculated.get(tag.place) != (value, quality):
                self._calculated[tag.place] = value, quality
                changed.add(tag.place)
            value, quality = self._forced[tag.place]
        if value != self._values[tag.place] or quality != self._quality[tag.place]:
            self._values[tag.place], self._quality[tag.place] = value, quality
            changed.add(tag.place)

    def _calculate_together(self, quick: CombinedTags, changed: set[int]) -> bool:
        """Evaluate the tags on the fast path if that is possible and worthwhile, and
        return whether it was.
        """
        values, qualities = self._values, self._quality
        if len(changed) * TOGETHER_SHARE < len(quick.tags) or self._forced:
            return False
        if any([qualities[slot] for slot in quick.inputs]):  # noqa: C419 - a generator costs twice as much
            return False
        results = quick.all.results(values)
        if results is None:
            return False
        for tag, slot, value in zip(quick.tags, quick.places, results, strict=True):
            tag.is_new = False
            if value != values[slot] or qualities[slot]:
                values[slot], qualities[slot] = value, 0
                changed.add(slot)
        return True

    def _set_source_time(self, tag: CalculatedTag) -> None:
        """Set a tag's source time to the newest device time of its inputs, or to None
        if any input has none.
        """
        times = [None if slot in self._forced else self._source_ns[slot] for slot in tag.slots]
        device_times = [time for time in times if time is not None]
        newest_ns = max(device_times) if device_times and len(device_times) == len(times) else None
        if tag.has_scanned_dt and not tag.keeps_device_time(newest_ns):
            self._source_ns[tag.place], self._time_quality[tag.place] = None, 0
            return
        # An event that was in transit would date this result before the one that it replaces.
        if newest_ns is not None and 0 < self._gateway_time_ns[tag.place] - newest_ns <= IN_TRANSIT_NS:
            newest_ns = None
        self._source_ns[tag.place] = newest_ns
        time_quality = 0
        for slot in tag.slots:
            time_quality = worst(time_quality, self._time_quality[slot])
        self._time_quality[tag.place] = time_quality

    def _result(self, tag: CalculatedTag, context: UpdateContext) -> tuple[Value, Quality]:
        values, qualities = self._values, self._quality
        if tag.point.redundant is not None:
            result, quality = tag.point.redundant.result(
                [values[slot] for slot in tag.slots], [qualities[slot] for slot in tag.slots]
            )
            return (result, quality) if quality & BAD else tag.point.shown.coerce(result, quality)
        quality = 0
        for slot in tag.slots:
            if qualities[slot]:
                quality = worst(quality, qualities[slot])
        if quality & BAD:
            tag.interrupt(context)
            return None, quality
        used = tuple([values[slot] for slot in tag.slots])
        if tag.is_stateless:
            return tag.point.shown.evaluate(used, quality)
        if tag.detector is not None:
            return self._run_detector(tag, tag.detector, used, quality, context)
        return self._with_memory(tag, used, quality, context)

    def _run_detector(
        self,
        tag: CalculatedTag,
        detector: DetectorRunner,
        used: tuple[Value, ...],
        quality: Quality,
        context: UpdateContext,
    ) -> tuple[Value, Quality]:
        """Run a tag's detector. Only good inputs are passed to it, so that it does not learn from others."""
        if quality:
            detector.interrupt()
            return None, worst(quality, BAD)
        try:
            values = tag.point.shown.expression.call(*used)
        except (ArithmeticError, ValueError):  # a division by zero, the root of a negative number
            detector.interrupt()
            return None, BAD | INVALID
        score, quality = detector.evaluate(
            values, context.received_ns, context.monotonic_ns, is_held=context.is_change_driven
        )
        return (None, quality) if score is None else tag.point.shown.coerce(score, quality)

    def _with_memory(
        self, tag: CalculatedTag, used: tuple[Value, ...], quality: Quality, context: UpdateContext
    ) -> tuple[Value, Quality]:
        sample = Sample(
            used,
            self._source_ns[tag.place],
            context.received_ns,
            context.monotonic_ns,
            context.is_change_driven,
        )
        if tag.memory is None:
            tag.memory = Memory(tag.point, initial_value(tag.point, self._counts), sample)
            if tag.point.needs_previous_sample:
                return None, worst(quality, NEVER_READ)
        return tag.memory.update(sample, quality)

    def _batch(self, block: ResultBlock, changed: set[int], context: UpdateContext) -> Batch | None:
        slots = block.places
        columns, pick = None, block.pick
        if context.kind is Kind.EVENT:
            columns = tuple([column for column, slot in enumerate(block.places) if slot in changed])
            if not columns:
                return None
            slots = tuple([block.places[column] for column in columns])
            pick = picker(slots)
        true = self._calculated
        quality = (
            tuple([true[slot][1] if slot in true else self._quality[slot] for slot in slots])
            if true
            else pick(self._quality)
        )
        if not block.has_published:
            if all(tag_quality & NOT_YET_READ for tag_quality in quality):
                return None  # nothing has been read since startup, so there is nothing to report
            block.has_published = True
        if columns is not None or block.latest is None or not changed.isdisjoint(slots):
            values = (
                tuple([true[slot][0] if slot in true else self._values[slot] for slot in slots])
                if true
                else pick(self._values)
            )
            block.latest = values if columns is None else None
        else:
            values = block.latest  # the same object, so that the next comparison is one of identity
        times: tuple[int | None, ...] | None = None
        doubts: tuple[Quality, ...] | int = 0
        if self._has_times:
            times = pick(self._source_ns)
            doubts = pick(self._time_quality)
        return Batch(
            layout=block.layout,
            values=values,
            received_ns=context.received_ns,
            monotonic_ns=context.monotonic_ns,
            quality=quality[0] if quality.count(quality[0]) == len(quality) else quality,
            columns=columns,
            kind=context.kind,
            cause=context.cause,
            source_time_ns=times if times is not None and any(times) else None,
            time_quality=doubts,
            is_retained=context.is_retained,
        )


def _is_same(before: Batch | None, now: Batch) -> bool:
    """Return whether a batch repeats the previous values and qualities, and neither has device times."""
    if before is None or now.source_time_ns is not None or before.source_time_ns is not None:
        return False
    return before.values == now.values and before.quality == now.quality


def _next_ns(now_ns: int, every_ns: int) -> int:
    """Return the next multiple of the period after `now_ns`. Missed periods are skipped."""
    return (now_ns // every_ns + 1) * every_ns
