"""A group of tags that share spans: when the spans start and end, and which results are published."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from datetime import tzinfo
from typing import Final, NamedTuple

from gateway.core.aggregates.delta import corrected_rise, correction_for, is_in_outage
from gateway.core.aggregates.time_functions import State, Times, forget_level, join_states
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Point, Value
from gateway.core.quality import BAD, LEVEL_MASK, NOT_YET_READ, PARTIAL, Quality, of_value
from gateway.pipeline.windows.packed_tags import RunningTags
from gateway.pipeline.windows.plan import SO_FAR_NS, WindowGroup
from gateway.pipeline.windows.running import LongRunningTag, RunningTag, result, running_tag
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    SpanResult,
)
from gateway.pipeline.windows.scans import Source
from gateway.pipeline.windows.span_results import SpanResults

CLOCK_CHECK_NS: Final = 10 * NS_PER_S  # longest interval between checks for a clock change
LAST_MOMENT_NS: Final = 1_000_000  # before the end of a span; most receivers resolve milliseconds

_INTEGRALS: Final = ("total", "hours")


class LeftSpan(NamedTuple):
    """A running figure whose span was ended by a clock step or a restart. `states` are by column."""

    start_ns: int
    until_ns: int
    states: Mapping[int, State]


class SpanCycle:
    """Tags with the same `every`, `over` or `while`.

    Times are wall-clock times unless marked as monotonic.
    """

    def __init__(
        self,
        plan: WindowGroup,
        *,
        wall_ns: int,
        monotonic_ns: int,
        zone: tzinfo,
        of_spans: Mapping[Layout, float],
    ) -> None:
        """`of_spans` is as in `WindowPlan`."""
        self.plan: Final = plan
        self._zone: Final = zone
        self.clock_offset_ns = wall_ns - monotonic_ns
        self._slides: Final = max(1, plan.over_ns // plan.step_ns) if plan.over_ns else 0
        running_tags = [
            running_tag(tag, slides=self._slides, span_s=of_spans.get(plan.sources[tag.source], 0.0))
            for tag in plan.tags
        ]
        self.tags: Final = RunningTags(plan.tags, running_tags)
        self.sources: list[Source] = []
        self.start_ns = self.end_ns = self.next_ns = NEVER_NS
        self._results: Final = SpanResults(plan)
        self.has_early_result = False  # `over`: there is something to publish before the next step
        self._is_true: bool | None = None  # current value of the `while` condition; None if unknown
        self._known_ns = 0  # monotonic time since which the condition has been known
        # `so_far`: the time of a new span's first value, until it is published
        self.opening_ns: int | None = None
        self._published_ns = 0  # monotonic time of the last `so_far` value
        self._from_history: Collection[int] = ()  # columns whose next span continues from the history
        self.unsure_since_ns: int | None = None  # monotonic start of the run, until it is synchronised
        self._has_earlier_values = False  # the span contains values of an earlier run
        self._covered_ns = 0  # the latest time that the span reached before a clock step or a restart
        self._left: LeftSpan | None = None
        if plan.condition is None:
            self.start_span(wall_ns)
            for running in self.running:
                running.is_partial = running.spans is not None and wall_ns > self.start_ns
                if plan.every and isinstance(running, LongRunningTag) and wall_ns == self.start_ns:
                    # A partner still reports the inner span that has just ended.
                    running.spans_until_ns = wall_ns - int(running.span_s * NS_PER_S)

    @property
    def running(self) -> list[RunningTag]:
        """The running tags, by layout column."""
        return self.tags.unpacked_tags

    def pack(self) -> None:
        """Pack the tags of the group's sources to save memory until they are needed again."""
        for source in self.sources:
            source.pack()

    # Clock-based spans

    def start_span(self, wall_ns: int, *, is_partial: bool = False) -> None:
        """Start the span that contains `wall_ns`."""
        plan, previous_end_ns, skipped = self.plan, self.end_ns, 0
        self._has_earlier_values, self._covered_ns = False, 0
        if plan.every is not None:
            self.start_ns, self.end_ns = plan.every.bounds_ns(wall_ns, self._zone)
            skipped = plan.every.spans_in(self.start_ns - previous_end_ns)
        elif plan.over_ns:
            self.start_ns = wall_ns // plan.step_ns * plan.step_ns
            self.end_ns = self.start_ns + plan.step_ns
        else:
            self.start_ns, self.end_ns = wall_ns, NEVER_NS
        self.next_ns = self._next_ns(wall_ns)
        begins_ns = self.start_ns - self.clock_offset_ns - plan.over_ns
        for running in self.running:
            if not plan.over_ns:
                running.start_span(begins_ns, is_partial=is_partial, skipped=skipped)
                if plan.every and isinstance(running, LongRunningTag) and running.spans_until_ns > wall_ns:
                    running.spans_until_ns = -1  # dated before a step back; it would exclude all new spans
                if plan.condition is not None and running.quality & LEVEL_MASK:
                    # changes during the outage may not belong to any span
                    running.before = forget_level(running.function, running.before)
                continue
            running.begins_ns = begins_ns
        for column in self._from_history:
            running = self.running[column]
            running.before = forget_level(running.function, running.before)
        self._from_history = ()

    def _next_ns(self, wall_ns: int) -> int:
        """Return the time at which the next result is published."""
        so_far_ns = wall_ns // SO_FAR_NS * SO_FAR_NS + SO_FAR_NS if self.plan.so_far else NEVER_NS
        return min(self.end_ns, so_far_ns)

    def due(self, wall_ns: int, monotonic_ns: int) -> Batch:
        """Return the results that are due and advance the span. Call at `next_ns` or later."""
        at_ns = self.next_ns
        self._aggregate_until(at_ns - self.clock_offset_ns)
        for running in self.running:
            running.slide(at_ns - self.clock_offset_ns)
            if self.plan.over_ns and running.spans is not None:
                running.lacks_spans = not running.spans.slide(at_ns, self.plan.over_ns)
        is_finished = at_ns >= self.end_ns
        batch = self._batch(wall_ns, monotonic_ns, is_finished=is_finished)
        if self.plan.so_far and max(at_ns, wall_ns) >= self.end_ns:
            self._date(batch, min(at_ns, self.end_ns - LAST_MOMENT_NS))
        self._published_ns = batch.monotonic_ns
        if is_finished:
            every = self.plan.every
            was_ahead = every is not None and every.bounds_ns(self.start_ns, self._zone)[1] != at_ns
            # the process was suspended, so values in between are unknown
            has_slept = wall_ns - at_ns > CLOCK_CHECK_NS
            self.start_span(wall_ns if has_slept else at_ns, is_partial=has_slept or was_ahead)
            self._left = None
            if self.plan.so_far:
                self.opening_ns = wall_ns if has_slept else at_ns
        else:
            self.next_ns = self._next_ns(max(at_ns, wall_ns))  # missed updates are not replayed
        return batch

    def _date(self, batch: Batch, at_ns: int) -> Batch:
        """Date a `so_far` value back to the moment that it describes, but not before the previous value."""
        batch.monotonic_ns = self._published_ns = max(at_ns - self.clock_offset_ns, self._published_ns)
        batch.received_ns = batch.monotonic_ns + self.clock_offset_ns
        return batch

    def opening_batch(self) -> Batch:
        """Return the first `so_far` values of a new span. Call it if `opening_ns` is set."""
        at_ns, self.opening_ns = self.opening_ns, None
        assert at_ns is not None
        inputs = [source.values_at(at_ns - self.clock_offset_ns) for source in self.sources]
        results = [
            opening_result(running, point, *inputs[running.tag.source][running.tag.column])
            for running, point in zip(self.running, self.plan.layout.points, strict=True)
        ]
        self.pack()
        batch = self._results.publish(
            results, start_ns=at_ns, wall_ns=at_ns, monotonic_ns=0, is_finished=False
        )
        return self._date(batch, at_ns)

    def _aggregate_until(self, monotonic_ns: int) -> None:
        for source in self.sources:
            source.aggregate_until(monotonic_ns)

    # Condition-based spans

    @property
    def known_since_ns(self) -> int | None:
        """The time since which the condition has been known without a gap, or None if it is unknown."""
        return None if self._is_true is None else self._known_ns + self.clock_offset_ns

    def process_condition(self, batch: Batch) -> Iterator[Batch]:
        """Process new values of the `while` condition and yield the results of spans that end."""
        condition = self.plan.condition
        assert condition is not None
        for row, column in enumerate(range(len(batch.values)) if batch.columns is None else batch.columns):
            if column == condition.column:
                quality = batch.quality[row] if isinstance(batch.quality, tuple) else batch.quality
                is_true = None if of_value(quality) & LEVEL_MASK else bool(batch.values[row])
                yield from self._on_condition_change(batch, self._happened_ns(batch, row), is_true=is_true)

    def _happened_ns(self, batch: Batch, row: int) -> int:
        """Return the monotonic time at which a row's value occurred."""
        times = batch.source_time_ns
        time_ns = times[row] if isinstance(times, tuple) else times
        if time_ns is None or batch.columns is None:
            return batch.monotonic_ns
        return min(time_ns - self.clock_offset_ns, batch.monotonic_ns)

    def _on_condition_change(self, batch: Batch, at_ns: int, *, is_true: bool | None) -> Iterator[Batch]:
        before, self._is_true = self._is_true, is_true
        is_open = self.start_ns != NEVER_NS
        if before is None:
            self._known_ns = batch.monotonic_ns
        if is_true is None:  # the span may end while the condition is unknown
            for running in self.running:
                running.is_partial = True
        elif is_true and not is_open:
            self._aggregate_until(at_ns)
            self.start_span(at_ns + self.clock_offset_ns, is_partial=before is None)
            self.opening_ns = self.start_ns if self.plan.so_far else None
        elif is_open and not is_true:
            self._aggregate_until(at_ns)
            final = self._batch(batch.received_ns, batch.monotonic_ns, is_finished=True)
            if self.plan.so_far:
                self._date(final, max(self.start_ns, at_ns + self.clock_offset_ns - LAST_MOMENT_NS))
            self.opening_ns = None
            yield final
            self.start_ns = self.end_ns = self.next_ns = NEVER_NS

    # Results

    def early_batch(self, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the values of `over` without waiting for its next step, or None if there are none."""
        batch = self._batch(wall_ns, monotonic_ns, is_finished=False, is_early=True)
        return None if all(value is None for value in batch.values) else batch

    def _batch(self, wall_ns: int, monotonic_ns: int, *, is_finished: bool, is_early: bool = False) -> Batch:
        points = self.plan.layout.points
        self.has_early_result = False
        result_of = RunningTag.early_result if is_early else RunningTag.result
        results = [result_of(running, point) for running, point in zip(self.running, points, strict=True)]
        start_ns = wall_ns - self.plan.over_ns if self.plan.over_ns else self.start_ns
        proven = {
            column: value
            for column, (_, quality) in enumerate(results)
            if quality & PARTIAL
            and (value := self.running[column].proven(start_ns, is_early=is_early)) is not None
        }
        return self._results.publish(
            results,
            proven=proven,
            start_ns=self.start_ns,
            wall_ns=wall_ns,
            monotonic_ns=monotonic_ns,
            is_finished=is_finished,
        )

    def estimate(self, column: int) -> SpanResult | None:
        """Return a tag's current result, if it may have a proven value."""
        return self._results.current(column)

    def correct_sum(self, column: int, at_ns: int, value: Value, amount: float | None, jumps: int) -> None:
        """Correct the step of a sum of meters to the `value` at the monotonic time `at_ns`."""
        self._aggregate_until(at_ns)
        running = self.running[column]
        state = running.combined_state()
        if state is not None and (amount := correction_for(state, value, amount)) is not None:
            last = running.before if running.state is None else running.state
            last = corrected_rise(last, amount, jumps, is_in_gap=is_in_outage(state))
            running.before, running.state = (last, None) if running.state is None else (running.before, last)

    def correct(self, results: Mapping[int, SpanResult]) -> None:
        """Replace results of the last finished span, by column, in what is saved for a restart."""
        self._results.correct(results)


def opening_result(
    running: RunningTag, point: Point, value: Value, quality: Quality
) -> tuple[Value, Quality]:
    """Return a tag's result from the input value that is in effect, without changing its state."""
    function, name = running.function, running.tag.function
    if running.spans is not None:
        return running.result(point)
    if function.needs_begins:  # one value has no trend
        return None, BAD | NOT_YET_READ
    state = running.combined_state()
    if not quality & LEVEL_MASK and value == value:
        times = Times((0.0 if name in _INTEGRALS else 1.0,))
        state = join_states(function, state, function.of((value,), times, ()))
    return result(
        running.tag, point, function, state, quality, is_whole=not running.is_partial and name != "stuck"
    )
