"""The engine for time-window tags, such as the mean of each quarter hour or the maximum of the last hour."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from gateway.core.aggregates.time_spans import READING_FUNCTIONS
from gateway.core.batch import Batch, BatchCause
from gateway.core.clock import NS_PER_S
from gateway.core.history import Moment
from gateway.core.ordered_set import OrderedSet
from gateway.core.point import Layout, Value
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, SPAN_START, UNCERTAIN
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.windows.buffered_peaks import BufferedPeaks
from gateway.pipeline.windows.calendar_group import CalendarGroup
from gateway.pipeline.windows.clock_steps import is_long
from gateway.pipeline.windows.condition_group import ConditionGroup
from gateway.pipeline.windows.continuation import Continuation
from gateway.pipeline.windows.group import CLOCK_CHECK_NS, Group
from gateway.pipeline.windows.hidden_gaps import HiddenGaps
from gateway.pipeline.windows.interrupted import InterruptedSpan
from gateway.pipeline.windows.kept import KeptSpans
from gateway.pipeline.windows.late import LateGroup
from gateway.pipeline.windows.missing import BackfillRequest, MissingTag
from gateway.pipeline.windows.plan import COUNTING_FUNCTIONS, WindowGroup, WindowPlan
from gateway.pipeline.windows.proven_values import ProvenValues
from gateway.pipeline.windows.reloading import moved_results
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    SavedJump,
    SavedSpans,
    SavedTag,
    SpanResult,
    committed_record,
    group_record,
    inner_spans_record,
    jumps_record,
    meters_record,
    moment_record,
    names_record,
    read_meters,
    republish_batch,
    with_committed,
)
from gateway.pipeline.windows.scans import LATE_NS, Source
from gateway.pipeline.windows.sliding_group import SlidingGroup
from gateway.pipeline.windows.snapshot import (
    Resumption,
    StoredSnapshots,
    inner_spans_to_save,
    jumps_to_save,
    saved_tags,
)
from gateway.pipeline.windows.span_group import SpanGroup
from gateway.pipeline.windows.sum_corrections import SumCorrections

CLOCK_STEP_NS: Final = NS_PER_S
METERS_PER_RECORD: Final = 1000
_NO_ESTIMATES: Final[Mapping[int, Value]] = {}


class TimeWindows:
    """Aggregates incoming batches and emits the results when their spans end. Performs no I/O."""

    def __init__(
        self,
        plan: WindowPlan,
        *,
        wall_ns: int,
        monotonic_ns: int,
        is_synchronised: bool = True,
        counts: Iterable[Count] = (),
        stopped_ns: int = 0,
        epoch: int = 0,
        committed: Collection[Layout] = (),
    ) -> None:
        """`is_synchronised` is as for `due`.

        `counts` are the saved states of spans that a restart interrupted.

        `stopped_ns` is the wall-clock time of the previous run's last journal write, or 0 if unknown.
        `epoch` is that of the journal, or 0 without one.
        `committed` are the layouts of the groups whose state `take_unsaved` returns.
        """
        self.plan: Final = plan
        self._clock_offset_ns = wall_ns - monotonic_ns
        self._is_synchronised = is_synchronised
        self._sources: Final[dict[Layout, Source]] = {}
        self._conditions: Final[dict[Layout, list[ConditionGroup]]] = {}
        self._late: Final[dict[Layout, list[LateGroup]]] = {}
        self._groups: Final = [self._create_group(group, wall_ns, monotonic_ns) for group in plan.groups]
        self._sliding: Final = [group for group in self._groups if isinstance(group, SlidingGroup)]
        self._gaps: Final = HiddenGaps(plan, self._groups)
        self._sums: Final = SumCorrections(plan, self._groups)
        self.meter_layouts: Collection[Layout] = self._sums.meters.layouts
        self.counted_inputs: Collection[str] = {
            group.input_of(column).name
            for group in plan.groups
            for column, tag in enumerate(group.tags)
            if tag.function in COUNTING_FUNCTIONS
        }
        self._peaks: Final = BufferedPeaks(plan, self._groups)
        self._proven: Final = ProvenValues(self._groups, plan.points, self._peaks)
        self._so_far: Final = [
            group for group in self._groups if isinstance(group, SpanGroup) and group.plan.so_far
        ]
        self._has_openings = False  # whether a `while` condition has started a span of one of those
        # lets calculated inputs catch up with the results yielded so far, before a group is reported
        self.update_inputs: Callable[[Sequence[Layout]], None] = lambda _layouts: None
        self._ready: Final[deque[Batch]] = deque()
        # groups whose current spans may lack their first part
        self._backfill_queue: Final[deque[Group | InterruptedSpan]] = deque()
        self._completed: Final[deque[tuple[Group, int, Mapping[int, SpanResult]]]] = deque()
        self._due_ns = 0
        self._end_ns = 0  # earliest end of any current span
        self._finished_ns = 0  # for `pop_finished_ns`
        self._epoch: Final = epoch
        self._committed: Final = OrderedSet(group for group in self._groups if group.plan.layout in committed)
        self._outer: Final[dict[Layout, list[Group]]] = {}  # the committed groups that take a layout's spans
        for outer in self._committed:
            for layout in plan.of_spans.keys() & outer.plan.sources:
                self._outer.setdefault(layout, []).append(outer)
        self._unsaved: dict[Group, Count] = {}
        self._aggregated_ns = monotonic_ns  # how far results and saves have aggregated the sources
        counts, moments = with_committed(tuple(counts))
        self._committed_at = {tag: moment for tag, moment in moments.items() if moment.epoch < epoch}
        saved = SavedSpans(counts)
        self._continuation: Final = Continuation(plan, self._groups, self._sources, KeptSpans(counts))
        self._sums.meters.restore(read_meters(counts))
        # A journal that was deleted may have started again at a lower epoch.
        self._saved_at = saved.moment if saved.moment is not None and saved.moment.epoch < epoch else None
        at = Resumption(Cause.RESTART, wall_ns, monotonic_ns, is_synchronised, stopped_ns)
        stored = StoredSnapshots(plan, counts, wall_ns)
        self._ready.extend(
            self._continuation.restore(saved, stored, at, self._committed, self._queue_interrupted_span)
        )
        self._schedule_next(wall_ns, monotonic_ns)

    def _create_group(self, plan: WindowGroup, wall_ns: int, monotonic_ns: int) -> Group:
        site, holds_ns = self.plan, self.plan.holds_ns
        if plan.late_ns:
            late = LateGroup(plan, site, wall_ns=wall_ns, monotonic_ns=monotonic_ns)
            for layout in plan.sources:
                self._late.setdefault(layout, []).append(late)
            return late
        group: SpanGroup
        if plan.condition is not None:
            group = ConditionGroup(plan, site, clock_offset_ns=self._clock_offset_ns)
            self._conditions.setdefault(plan.condition.layout, []).append(group)
        elif plan.over_ns:
            group = SlidingGroup(plan, site, wall_ns=wall_ns, monotonic_ns=monotonic_ns)
        else:
            group = CalendarGroup(
                plan, site, wall_ns=wall_ns, monotonic_ns=monotonic_ns, is_synchronised=self._is_synchronised
            )
        for number, layout in enumerate(plan.sources):
            source = self._sources.get(layout)
            if source is None:
                source = self._sources[layout] = Source(
                    layout,
                    holds_ns.get(layout, 0),
                    clock_offset_ns=self._clock_offset_ns,
                    is_of_spans=layout in site.of_spans,
                    number=len(self._sources),
                )
            source.add(group.tags, [tag for tag in plan.tags if tag.source == number], number)
            group.sources.append(source)
        group.pack()
        return group

    # Reloads and restarts

    @property
    def kept(self) -> KeptSpans:
        """The open spans that the configuration does not use."""
        return self._continuation.kept

    def adopt(self, before: TimeWindows, monotonic_ns: int) -> None:
        """Carry over the state of unchanged tags from the engine that ran before a reload."""
        wall_ns = monotonic_ns + self._clock_offset_ns  # `before` may not have noticed a clock step yet
        before.update_inputs = self.update_inputs
        pending = list(before.due(wall_ns, monotonic_ns, is_synchronised=self._is_synchronised))
        before._apply_corrections(monotonic_ns)
        self._sums.meters.restore(before._sums.states())
        if pending:
            self._ready.extend(moved_results(pending, self.plan, before.plan))
            self._due_ns = monotonic_ns
        self._saved_at, self._committed_at = before._saved_at, before._committed_at
        at = Resumption(Cause.RELOAD, wall_ns, monotonic_ns, self._is_synchronised)
        self._continuation.adopt(before._continuation, at)
        self._peaks.adopt(before._peaks)
        self._backfill_queue.extend(self._groups)
        self._aggregated_ns = monotonic_ns
        for group in self._committed:  # for the results that were pending
            self._capture(group, monotonic_ns)

    def states_to_save(self, monotonic_ns: Callable[[], int]) -> Iterator[Count]:
        """Yield the state of the current spans, to be saved for a restart.

        Each is captured when it is yielded.
        """
        if self._epoch and self._groups:
            yield moment_record(
                Moment(self._epoch, min(monotonic_ns(), self._end_ns - self._clock_offset_ns))
            )
        yield from self.kept.to_save()
        self._apply_corrections(monotonic_ns())
        meters = list(self._sums.states())
        for start in range(0, len(meters), METERS_PER_RECORD):
            yield meters_record(start, meters[start : start + METERS_PER_RECORD])
        jumps: list[SavedJump] = []
        named: dict[tuple[int, int], int] = {}
        for number, group in enumerate(self._groups):
            plan, until_ns, packed = group.plan, self._aggregate(group, monotonic_ns()), None
            if isinstance(group, SpanGroup):
                key = id(plan.tags), id(plan.keys or plan.layout.index)  # devices of one template share these
                if key not in named:
                    named[key] = number
                    yield names_record(number, plan)
                packed = group.packed_state(until_ns, named[key])
            tags = {} if packed else group.snapshot(until_ns)
            group.pack()
            jumps += jumps_to_save(plan, tags)
            yield group_record(plan.identity, number, packed or saved_tags(plan, tags).values())
            if inner := list(inner_spans_to_save(self.plan, plan, tags, until_ns + self._clock_offset_ns)):
                yield inner_spans_record(number, inner)
        if jumps:
            yield jumps_record(jumps)

    def _aggregate(self, group: Group, monotonic_ns: int) -> int:
        """Aggregate a group's readings as far as they belong to the current spans, and return that time."""
        until_ns = min(monotonic_ns, self._end_ns - self._clock_offset_ns)
        self._apply_corrections(until_ns)
        group.aggregate_until(until_ns)
        self._aggregated_ns = max(self._aggregated_ns, until_ns)
        return until_ns

    def _capture(self, group: Group, monotonic_ns: int) -> None:
        """Keep a committed group's state for `take_unsaved`, as of the time that its sources have reached."""
        if group not in self._committed:
            return
        if isinstance(group, LateGroup):  # it buffers nothing
            until_ns = min(monotonic_ns, group.end_ns - group.clock_offset_ns)
        else:
            until_ns = max(self._aggregate(group, monotonic_ns - LATE_NS), self._aggregated_ns)
            group.aggregate_until(until_ns)
        until_ns = max(until_ns, min(group.start_ns - group.clock_offset_ns, monotonic_ns))
        plan, sums = group.plan, self._sums.sums  # these must stay as old as the state of their meters
        tags = {at: tag for at, tag in group.snapshot(until_ns).items() if (plan.layout, at) not in sums}
        group.pack()
        inner = list(inner_spans_to_save(self.plan, plan, tags, until_ns + group.clock_offset_ns))
        moment = Moment(self._epoch, until_ns)
        self._unsaved[group] = committed_record(plan, moment, saved_tags(plan, tags).values(), inner)

    def take_unsaved(self) -> Collection[Count]:
        """Return the records of committed groups that gave or took a result since the last call."""
        unsaved, self._unsaved = self._unsaved, {}
        return unsaved.values()

    def pop_finished_ns(self) -> int:
        """Return the length of the longest `every` span ended or stepped since the last call, or 0.

        The first reading of a new counter counts as the end of an endless span.
        """
        finished_ns, self._finished_ns = self._finished_ns, 0
        return finished_ns

    def _record_finished(self, group: Group) -> None:
        if group.plan.every is not None:
            self._finished_ns = max(self._finished_ns, group.plan.every.nominal_s * NS_PER_S)

    def _queue_interrupted_span(self, group: Group, saved: Mapping[int, SavedTag], at: Resumption) -> None:
        """Queue a history query for the rest of the span in which the previous run ended, if that span is
        over.
        """
        plan = group.plan
        if plan.every is not None and not plan.so_far:
            bounds_ns = plan.every.bounds_ns(at.stopped_ns, self.plan.zone)
            if bounds_ns[1] <= at.wall_ns:
                next_end_ns = group.end_ns

                def publish(results: Mapping[int, SpanResult]) -> None:
                    self._completed.append((group, next_end_ns, results))

                self._backfill_queue.append(InterruptedSpan(plan, bounds_ns, saved, publish))

    def _completed_batches(self, wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Yield the results that the history has completed. They do not replace those of a later span."""
        while self._completed:
            group, next_end_ns, results = self._completed.popleft()
            batch = republish_batch(group.plan.layout, results, wall_ns, monotonic_ns)
            assert batch is not None
            batch.cause = BatchCause.EVENT if group.end_ns == next_end_ns else BatchCause.HISTORY
            if batch.cause is BatchCause.EVENT:
                group.results.correct(results)
                self._capture(group, monotonic_ns)
                self._record_finished(group)
            self._proven.completed = group, results
            yield self._with_time_quality(batch)
            self._proven.completed = None

    def _is_recorded(self, tag: MissingTag) -> bool:
        """Return whether the journal has all the values that the function of a tag depends on."""
        is_counted = tag.function in READING_FUNCTIONS and tag.source in self.plan.counted
        return tag.column in (self.plan.recorded_each_scan if is_counted else self.plan.recorded).get(
            tag.source, ()
        )

    def missing(self, rows_max: int) -> Sequence[BackfillRequest]:
        """Return history queries for the missing parts of current spans, a few groups at a time and each only
        once.

        `rows_max` is the approximate limit on result rows (points times steps).
        """
        started = OrderedSet(layout for layout, source in self._sources.items() if source.needs_backfill)
        if started:
            self._backfill_queue.extend(
                [candidate for candidate in self._groups if not started.isdisjoint(candidate.plan.sources)]
            )
            for layout in started:
                self._sources[layout].needs_backfill = False
        self._backfill_queue.extend(
            [candidate for late in self._late.values() for candidate in late if candidate.needs_backfill]
        )
        queries, rows = list[BackfillRequest](), 0
        while self._backfill_queue and rows < rows_max:
            group = self._backfill_queue.popleft()
            for query in group.missing():
                tags = [tag for tag in query.tags if self._is_recorded(tag)]
                if not isinstance(group, InterruptedSpan):
                    tags = [
                        tag
                        for tag in tags
                        if (group.plan.layout, tag.place) not in self._continuation.rewound
                    ]
                    for tag in tags:  # the history of a sum does not show the jumps of its meters
                        if (group.plan.layout, tag.place) in self._sums.sums:
                            group.mark_partial(tag.place)
                if tags:
                    saved_at = (
                        None if query.from_ns == query.span_ns else self._moment_of(group.plan, tags[0])
                    )
                    queries.append(msgspec.structs.replace(query, tags=tags, counted_until=saved_at))
                    rows += len({(tag.source, tag.column) for tag in tags}) * query.steps
            group.pack()
        return queries

    def _moment_of(self, plan: WindowGroup, tag: MissingTag) -> Moment | None:
        """Return when the state was saved from which a tag continues."""
        return self._committed_at.get((plan.identity, plan.state_key(tag.place).identity), self._saved_at)

    # Processing

    def connect(self, image: Callable[[], Image]) -> None:
        """Set the function that returns the current image."""
        self._proven.image = image

    def proven(self, name: str, value: Value) -> Value:
        """Return what the readings prove if a partial value of a tag is an estimate, or else None."""
        return self._proven.of(name, value)

    def peak(self, name: str, value: Value) -> Value:
        """Return the value of an earlier span if the buffered readings in an estimate prove more of it."""
        return self._proven.peak(name, value)

    def before(self, batch: Batch) -> None:
        """Process a batch of one of `meter_layouts`, before anything is calculated from it."""
        self._sums.meters.add_batch(batch)

    def _apply_corrections(self, before_ns: int) -> None:
        """Correct the sums of meters up to a monotonic time, but not beyond a result that is due."""
        if self._sums.queue:
            self._sums.apply(min(before_ns, min(map(_next, self._groups)) - self._clock_offset_ns))

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Process a batch of values and yield the results of any spans that it ends."""
        if self._sums.queue or self._sums.meters.pending:
            self._apply_corrections(batch.monotonic_ns)
            self._sums.add_batch(batch)
        source, proven = self._sources.get(batch.layout), _NO_ESTIMATES
        if batch.quality and batch.layout in self.plan.of_spans and (source or batch.layout in self._late):
            proven = self._proven.of_batch(batch)
        for late in self._late.get(batch.layout, ()):
            late.add_batch(batch, proven)
        if source is not None and source.is_of_spans:
            source.add_span_results(batch, proven)
        for outer in self._outer.get(batch.layout, ()):
            self._capture(outer, batch.monotonic_ns)
        if batch.source_time_ns is not None:
            self._peaks.add_batch(batch)
        if batch.cause is BatchCause.HISTORY:  # historical values do not change the current state
            if source is not None and not source.is_of_spans:
                source.add_stored_events(batch)
            return
        if (unread := self._continuation.unread_counters) and batch.layout in unread and any(batch.values):
            unread.remove(batch.layout)
            self._finished_ns = NEVER_NS
        for group in self._conditions.get(batch.layout, ()):
            yield from self._process_condition(group, batch)
        if source is not None and not source.is_of_spans:
            source.add_batch(batch)
        if batch.quality or batch.is_redelivered:
            self._gaps.mark_steps(batch)
        if self._has_openings and batch.layout not in self.plan.calculated:
            self._has_openings = False
            yield from self._openings([group for group in self._so_far if group.plan.condition is not None])

    def _process_condition(self, group: ConditionGroup, batch: Batch) -> Iterator[Batch]:
        if group in self._gaps.batches:
            self._gaps.mark(group)
        self._sums.mark(group)
        start_ns = group.start_ns
        for result_batch in group.process_condition(batch):
            self._capture(group, batch.monotonic_ns)  # first, so that it shares the result's commit
            start_ns = group.start_ns
            yield self._with_time_quality(result_batch)
        if group.start_ns != start_ns:
            self._capture(group, batch.monotonic_ns)
        if group.opening_ns is not None:
            self._has_openings = True

    def _openings(self, groups: Iterable[SpanGroup]) -> list[Batch]:
        return [group.opening_batch() for group in groups if group.opening_ns is not None]

    def deadline_ns(self) -> int:
        """Return the monotonic time at which `due` must be called next."""
        return self._due_ns

    def is_clock_stepped(self, wall_ns: int, monotonic_ns: int) -> bool:
        """Return whether the clock was set since the last call of `due`."""
        return abs(wall_ns - monotonic_ns - self._clock_offset_ns) > CLOCK_STEP_NS

    def due(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool = True) -> Iterator[Batch]:
        """Yield the results that are due.

        Process each before fetching the next, since one may depend on another.

        `is_synchronised` is true if the wall clock is synchronised.
        """
        while self._ready:
            yield self._ready.popleft()
        self._apply_corrections(monotonic_ns)
        is_stepped = self.is_clock_stepped(wall_ns, monotonic_ns)
        for group in self._groups if is_stepped or is_synchronised != self._is_synchronised else ():
            if is_stepped or (is_long(group.plan.every) and group.start_ns > wall_ns):
                for result_batch in group.clock_was_set(
                    wall_ns, monotonic_ns, is_synchronised=is_synchronised
                ):
                    self._record_finished(group)
                    yield self._with_time_quality(result_batch)
                if is_long(group.plan.every):  # save now, or a backfill would count the skipped time
                    self._record_finished(group)
                self._aggregated_ns = monotonic_ns
                group.pack()
            if is_synchronised and isinstance(group, CalendarGroup):
                group.unsure_since_ns = None
        self._clock_offset_ns, self._is_synchronised = wall_ns - monotonic_ns, is_synchronised
        for source in self._sources.values():
            source.clock_offset_ns = self._clock_offset_ns
        for group in self._committed if is_stepped else ():
            self._capture(group, monotonic_ns)
        yield from self._openings(self._so_far)
        while self._groups and (at_ns := min(map(_next, self._groups))) <= wall_ns:
            self._apply_corrections(monotonic_ns)
            self._aggregated_ns = max(self._aggregated_ns, at_ns - self._clock_offset_ns)
            due = [group for group in self._groups if group.next_ns == at_ns]
            yield from self._advance(due, wall_ns, monotonic_ns)
            yield from self._openings(self._so_far)
        yield from self._completed_batches(wall_ns, monotonic_ns)
        for sliding in self._sliding:
            if sliding.has_early_result and (early := sliding.early_batch(wall_ns, monotonic_ns)) is not None:
                yield early
        self._schedule_next(wall_ns, monotonic_ns)

    def _advance(self, groups: Iterable[Group], wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        for group in groups:
            self.update_inputs(group.plan.sources)
            if group.next_ns > wall_ns:  # an earlier result has ended its `while` span
                continue
            if group.end_ns <= wall_ns:
                self._record_finished(group)
            is_ahead = group.start_ns > wall_ns  # dated by another clock: it must not be corrected
            self._gaps.mark(group)
            self._sums.mark(group)
            batch = group.due(wall_ns, monotonic_ns)
            if batch is not None and not group.plan.over_ns:  # a step changes nothing that is saved
                self._capture(group, monotonic_ns)
            group.pack()
            if batch is not None:
                yield self._with_time_quality(batch, is_final=is_ahead)

    def _with_time_quality(self, batch: Batch, *, is_final: bool = False) -> Batch:
        """Mark the batch's time as a span start, and as unsynchronised if it is, so that the journal can
        correct it.
        """
        if batch.source_time_ns is not None:
            batch.time_quality = (
                SPAN_START
                if self._is_synchronised or is_final
                else SPAN_START | UNCERTAIN | CLOCK_NOT_SYNCHRONISED
            )
        return batch

    def _schedule_next(self, wall_ns: int, monotonic_ns: int) -> None:
        self._end_ns = min([group.end_ns for group in self._groups], default=wall_ns)
        wait_ns = min([group.next_ns - wall_ns for group in self._groups], default=CLOCK_CHECK_NS)
        self._due_ns = monotonic_ns + min(max(wait_ns, 0), CLOCK_CHECK_NS)


def _next(group: Group) -> int:
    return group.next_ns
