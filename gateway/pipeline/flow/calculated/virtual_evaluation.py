"""Stores the inputs of calculated tags, evaluates the tags, and builds batches of the results."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, CONFIG_FAULT, INVALID, NOT_YET_READ, UNCERTAIN, Quality, of_value, worst
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.calculated.virtual_edges import (
    count_despite_bad_input,
    find_edges,
    note_unseen_changes,
)
from gateway.pipeline.flow.calculated.virtual_memory import Sample
from gateway.pipeline.flow.calculated.virtual_parts import (
    CalculatedTag,
    CombinedTags,
    ResultBlock,
    UpdateContext,
    UpdateSteps,
)
from gateway.pipeline.flow.calculated.virtual_plan import Source, VirtualPlan
from gateway.pipeline.flow.calculated.virtual_progress import ScanProgress
from gateway.pipeline.flow.conversion.expressions import CLASSES
from gateway.pipeline.flow.reporting.batch_rows import picker

if TYPE_CHECKING:
    from gateway.pipeline.flow.calculated.detectors import DetectorRunner

NEVER_READ: Final = BAD | NOT_YET_READ
IN_TRANSIT_NS: Final = 1_000_000_000  # an event delayed by up to this long does not count as late
TOGETHER_SHARE: Final = 4  # tags are evaluated one by one if fewer than a quarter may have changed


class Evaluator:
    """The values of calculated tags and their inputs, by slot. `VirtualTags` decides when to evaluate."""

    def __init__(self, plan: VirtualPlan) -> None:
        self.plan: Final = plan
        self.is_unsaved = False  # totals cannot be saved, so a restart would set them back
        self.replays: Callable[[Layout], bool] = lambda _: False  # its device sends the events of an outage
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
        self._awaited_ns: dict[int, int] = {}  # by slot: the monotonic time at which it is overdue if unread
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
        self._detectors = [(tag, tag.detector) for tag in self._tags if tag.detector is not None]
        find_edges(plan, self._tags)
        self._arrange()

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
        sources: dict[int, Collection[Source]] = {tag.index: tag.point.sources for tag in self._tags}
        for layout in self.plan.read:
            sources.update(dict.fromkeys(self._steps[layout].slot_by_column.values(), (layout,)))
        for tag in waiting:
            for source in {
                source for slot in tag.slots for source in sources.get(slot, ())
            } - tag.point.sources:
                self._steps[source].waiting.append(tag)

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
                is_ours = self._source_ns[tag.index] is None and not self._quality[tag.index] & BAD
                self._gateway_time_ns[tag.index] = context.received_ns if is_ours else 0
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
            if tag.index in self._forced:
                self._store(tag, value, quality, changed)
            elif value != values[tag.index] or quality != qualities[tag.index]:  # `_store`, inlined for speed
                values[tag.index], qualities[tag.index] = value, quality
                changed.add(tag.index)

    def _store(self, tag: CalculatedTag, value: Value, quality: Quality, changed: set[int]) -> None:
        """Store a result, and add its slot to `changed` if it differs from the previous one."""
        if tag.index in self._forced:
            if self._calculated.get(tag.index) != (value, quality):
                self._calculated[tag.index] = value, quality
                changed.add(tag.index)
            value, quality = self._forced[tag.index]
        if value != self._values[tag.index] or quality != self._quality[tag.index]:
            self._values[tag.index], self._quality[tag.index] = value, quality
            changed.add(tag.index)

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
            self._source_ns[tag.index], self._time_quality[tag.index] = None, 0
            return
        if tag.point.shown.expression.quality_rule and any(self._quality[slot] for slot in tag.slots):
            newest_ns = None  # the time of a value does not say when it became stale
        # An event that was in transit would date this result before the one that it replaces.
        if newest_ns is not None and 0 < self._gateway_time_ns[tag.index] - newest_ns <= IN_TRANSIT_NS:
            newest_ns = None
        self._source_ns[tag.index] = newest_ns
        time_quality = 0
        for slot in tag.slots:
            time_quality = worst(time_quality, self._time_quality[slot])
        self._time_quality[tag.index] = time_quality

    def _result(self, tag: CalculatedTag, context: UpdateContext) -> tuple[Value, Quality]:
        values, qualities = self._values, self._quality
        if tag.point.rule is not None:
            if (self._awaited_ns or self.plan.awaiting_drivers) and self._awaits_input(tag):
                return None, NEVER_READ
            result, quality = tag.point.rule.result(
                [values[slot] for slot in tag.slots], [qualities[slot] for slot in tag.slots]
            )
            return (result, quality) if quality & BAD else tag.point.shown.coerce(result, quality)
        quality = 0
        for slot in tag.slots:
            if qualities[slot]:
                quality = worst(quality, qualities[slot])
        if quality & BAD:
            if tag.unseen is not None and context.cause is not BatchCause.HISTORY:
                note_unseen_changes(tag, values, qualities, self.replays)
            if tag.edges and context.cause in {BatchCause.EVENT, BatchCause.HISTORY}:
                if tag.memory is not None:
                    count_despite_bad_input(tag, values, qualities, context)
                elif context.cause is BatchCause.HISTORY:  # a live event may be the input's first value
                    tag.mark_partial()
            tag.interrupt(context)
            return None, quality
        used = tuple([values[slot] for slot in tag.slots])
        if tag.is_stateless:
            return tag.point.shown.evaluate(used, quality)
        if tag.detector is not None:
            return self._run_detector(tag, tag.detector, used, quality, context)
        return self._with_memory(tag, used, quality, context)

    def _awaits_input(self, tag: CalculatedTag) -> bool:
        """Return whether a tag would take an input for bad whose first reading is not overdue yet."""
        if tag.point.shown.point.name in self.plan.awaiting_drivers and all(
            self._quality[slot] == NEVER_READ for slot in tag.slots
        ):
            return True
        return tag.point.shown.expression.quality_rule is not None and any(
            self._quality[slot] == NEVER_READ and slot in self._awaited_ns for slot in tag.slots
        )

    def _run_detector(
        self,
        tag: CalculatedTag,
        detector: DetectorRunner,
        used: tuple[Value, ...],
        quality: Quality,
        context: UpdateContext,
    ) -> tuple[Value, Quality]:
        """Run a tag's detector. Only good inputs are passed to it, so that it does not learn from others."""
        if tag.point.names or tag.point.needs_previous_sample:  # a detector has no `prev`, `dt` or `now`
            return None, BAD | CONFIG_FAULT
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
            self._source_ns[tag.index],
            context.received_ns,
            context.monotonic_ns,
            context.is_change_driven,
        )
        if (memory := tag.memory) is None:
            memory = tag.begin(sample)
            # A device that reports changes may send no second sample for months.
            is_known = sample.is_held and tag.point.is_total and memory.is_at_rest()
            if tag.point.needs_previous_sample and not is_known:
                return None, worst(quality, NEVER_READ)
        if self.is_unsaved and tag.point.is_total:
            value, quality = memory.update(sample, quality)
            return value, worst(quality, UNCERTAIN)
        return memory.update(sample, quality)

    def _batch(self, block: ResultBlock, changed: set[int], context: UpdateContext) -> Batch | None:
        slots = block.places
        columns, pick = None, block.pick
        if context.kind is BatchKind.EVENT:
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
