"""The groups that aggregate the buffered scans of their sources, and keep only the current span."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Final, Self

from msgspec.structs import replace

from gateway.core.aggregates.delta import (
    corrected_rise,
    correction_for,
    could_count,
    is_in_outage,
)
from gateway.core.aggregates.time_functions import (
    Times,
    join_states,
)
from gateway.core.batch import Batch
from gateway.core.point import Point, Value
from gateway.core.quality import BAD, LEVEL_MASK, NOT_YET_READ, PARTIAL, Quality
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.windows.clock_steps import (
    saved_level,
)
from gateway.pipeline.windows.group import CLOCK_CHECK_NS, Group
from gateway.pipeline.windows.missing import BackfillRequest, MissingTag, TagHistory
from gateway.pipeline.windows.packed_tags import RunningTags
from gateway.pipeline.windows.plan import SO_FAR_NS, WindowGroup, WindowPlan
from gateway.pipeline.windows.running import LongRunningTag, RunningTag, result, running_tag
from gateway.pipeline.windows.saved import NEVER_NS, SavedPackedGroup, group_result
from gateway.pipeline.windows.scans import Source
from gateway.pipeline.windows.snapshot import Resumption, SharedTag

LAST_MOMENT_NS: Final = 1_000_000  # before the end of a span; most receivers resolve milliseconds
_INTEGRALS: Final = ("total", "hours")


class SpanGroup(Group):
    """Owns the running tags and publishes their results. A subclass decides when spans start and end."""

    def __init__(self, plan: WindowGroup, site: WindowPlan, *, clock_offset_ns: int, slides: int = 0) -> None:
        """`slides` is the number of steps in an `over` window."""
        super().__init__(plan, clock_offset_ns=clock_offset_ns, zone=site.zone)
        running_tags = [
            running_tag(tag, slides=slides, span_s=site.of_spans.get(plan.sources[tag.source], 0.0))
            for tag in plan.tags
        ]
        self.tags: Final = RunningTags(plan.tags, running_tags)
        self.sources: list[Source] = []
        # `so_far`: the time of a new span's first value, until it is published
        self.opening_ns: int | None = None
        self._published_ns = 0  # monotonic time of the last `so_far` value

    @property
    def running(self) -> list[RunningTag]:
        """The running tags, by layout column."""
        return self.tags.unpacked_tags

    def pack(self) -> None:
        """Pack the tags of the group's sources to save memory until they are needed again."""
        for source in self.sources:
            source.pack()

    def aggregate_until(self, monotonic_ns: int) -> None:
        """As `Group.aggregate_until`."""
        for source in self.sources:
            source.aggregate_until(monotonic_ns)

    # Spans

    @abstractmethod
    def _start_span(self, wall_ns: int, *, is_partial: bool = False) -> None:
        """Start the span that contains `wall_ns`."""

    def _start_first_span(self, wall_ns: int) -> None:
        self._start_span(wall_ns)
        for running in self.running:
            running.is_partial = running.spans is not None and wall_ns > self.start_ns

    def _next_ns(self, wall_ns: int) -> int:
        """Return the time at which the next result is published."""
        so_far_ns = wall_ns // SO_FAR_NS * SO_FAR_NS + SO_FAR_NS if self.plan.so_far else NEVER_NS
        return min(self.end_ns, so_far_ns)

    def due(self, wall_ns: int, monotonic_ns: int) -> Batch:
        """As `Group.due`."""
        at_ns = self.next_ns
        self.aggregate_until(at_ns - self.clock_offset_ns)
        batch = self._batch(wall_ns, monotonic_ns, is_finished=at_ns >= self.end_ns)
        if self.plan.so_far and max(at_ns, wall_ns) >= self.end_ns:
            self._date(batch, min(at_ns, self.end_ns - LAST_MOMENT_NS))
        self._published_ns = batch.monotonic_ns
        if at_ns < self.end_ns:
            self.next_ns = self._next_ns(max(at_ns, wall_ns))  # missed updates are not replayed
        elif wall_ns - at_ns > CLOCK_CHECK_NS:  # the process was suspended, so values in between are unknown
            self._start_next_span(wall_ns, is_partial=True)
        else:
            self._start_next_span(at_ns, is_partial=False)
        return batch

    def _start_next_span(self, wall_ns: int, *, is_partial: bool) -> None:
        self._start_span(wall_ns, is_partial=is_partial)
        if self.plan.so_far:
            self.opening_ns = wall_ns

    def clock_was_set(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool) -> Iterator[Batch]:  # noqa: ARG002
        """End the current span and start another. Both are partial."""
        self.aggregate_until(monotonic_ns)
        for running in self.running:
            running.is_partial = True
        is_open = self.start_ns != NEVER_NS
        has_started = monotonic_ns > self.start_ns - self.clock_offset_ns or self._covered_ns
        if is_open and has_started and not self.plan.over_ns:
            yield self._batch(wall_ns, monotonic_ns, is_finished=True)
        self.clock_offset_ns = wall_ns - monotonic_ns
        if is_open:
            self._start_span(wall_ns, is_partial=True)
            if self.plan.so_far:
                self.opening_ns = wall_ns
        for running in self.running:
            if isinstance(running, LongRunningTag):
                running.spans_until_ns = -1
            if running.function.needs_begins:
                running.reset_sliding()

    def mark_partial(self, column: int) -> None:
        """As `Group.mark_partial`."""
        self.running[column].is_partial = True

    def change_inputs(self, columns: Collection[int], wall_ns: int) -> None:  # noqa: ARG002
        """As `Group.change_inputs`."""
        for column in columns:
            self.running[column].change_input()

    def correct_sum(self, column: int, at_ns: int, value: Value, amount: float | None, jumps: int) -> None:
        """Correct the step of a sum of meters to the `value` at the monotonic time `at_ns`."""
        self.aggregate_until(at_ns)
        running = self.running[column]
        state = running.combined_state()
        if state is not None and (amount := correction_for(state, value, amount)) is not None:
            running.is_partial |= jumps < 0 and could_count(state, amount, len(running.partials) or 1)
            last = running.before if running.state is None else running.state
            last = corrected_rise(last, amount, jumps, is_in_gap=is_in_outage(state))
            running.before, running.state = (last, None) if running.state is None else (running.before, last)

    # Results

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
            _opening_result(running, point, *inputs[running.tag.source][running.tag.column])
            for running, point in zip(self.running, self.plan.layout.points, strict=True)
        ]
        self.pack()
        batch = self.results.publish(
            results, start_ns=at_ns, wall_ns=at_ns, monotonic_ns=0, is_finished=False
        )
        return self._date(batch, at_ns)

    def _results(self, result_of: Callable[[RunningTag, Point], ValueAndQuality]) -> list[ValueAndQuality]:
        return list(map(result_of, self.running, self.plan.layout.points))

    def _batch(self, wall_ns: int, monotonic_ns: int, *, is_finished: bool, is_early: bool = False) -> Batch:
        results = self._results(RunningTag.early_result if is_early else RunningTag.result)
        start_ns = wall_ns - self.plan.over_ns if self.plan.over_ns else self.start_ns
        proven = {
            column: value
            for column, (_, quality) in enumerate(results)
            if quality & PARTIAL
            and (value := self.running[column].proven(start_ns, is_early=is_early)) is not None
        }
        return self.results.publish(
            results,
            proven=proven,
            start_ns=self.start_ns,
            wall_ns=wall_ns,
            monotonic_ns=monotonic_ns,
            is_finished=is_finished,
        )

    # Backfill

    def missing(self) -> Iterator[BackfillRequest]:
        """As `Group.missing`."""
        for (to_ns, unknown_from_ns), columns in self.tags.pop_new_columns().items():
            from_ns, step_ns, span_ns = self._missing_range(unknown_from_ns, to_ns)
            if from_ns < to_ns:
                yield BackfillRequest(
                    [MissingTag.of(self.plan, column) for column in columns],
                    from_ns=from_ns,
                    to_ns=to_ns,
                    step_ns=step_ns,
                    span_ns=span_ns,
                    put=partial(self._fill, span_ns, range(from_ns, to_ns, step_ns or to_ns - from_ns)),
                )

    @abstractmethod
    def _missing_range(self, unknown_from_ns: int | None, to_ns: int) -> tuple[int, int, int]:
        """Return `from_ns`, `step_ns` and `span_ns` of the `BackfillRequest` for a first value at `to_ns`."""

    def _fill(
        self, _span_ns: int, steps: range, history: Mapping[int, TagHistory], *, keeps_apart: bool = False
    ) -> None:
        """Add the history of a gap, whose steps start at these times. See `RunningTag.fill`."""
        lengths = [min(steps.step, steps.stop - at_ns) for at_ns in steps]
        for column, stored in history.items():
            if column not in self._followed:
                are_whole = [
                    known_ns >= length for known_ns, length in zip(stored.known_ns, lengths, strict=True)
                ]
                self.running[column].fill(stored.states, are_whole, keeps_apart=keeps_apart)
        self.pack()

    # State

    def snapshot(self, monotonic_ns: int) -> dict[int, SharedTag]:
        """As `Group.snapshot`."""
        tags, now_ns = {}, monotonic_ns + self.clock_offset_ns
        for column, (running, key) in enumerate(zip(self.running, self.plan.state_keys(), strict=True)):
            running.prepare_to_save()
            spans, until_ns, estimate = running.spans, running.spans_until_ns, None
            is_reading = spans is not None or not running.quality & LEVEL_MASK
            is_whole = is_reading and not running.is_partial and running.known_from_ns is None
            if spans is not None:
                is_whole, until_ns = is_whole and spans.are_complete, max(until_ns, spans.until_ns)
                estimate = spans.estimate(running.tag, running.before, self.start_ns)
            saved = self._saved_tag(
                key, column, running.combined_state(), now_ns=now_ns, spans_until_ns=until_ns
            )
            if running.is_partial or running.known_from_ns is not None:
                saved = replace(saved, has_gap=True)
            tags[column] = SharedTag(saved, is_whole, is_reading, estimate=estimate)
        return tags

    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        running, saved = self.running[column], tag.saved
        if isinstance(running, LongRunningTag):
            running.spans_until_ns = saved.spans_until_ns
        if at.cause is not Cause.TAKEOVER and (saved.start_ns != self.start_ns or saved.start_ns == NEVER_NS):
            if running.before is None and running.spans is None:
                running.before = saved_level(running.function, column, saved, at)
            return
        running.before, running.state = saved.state, None
        running.unknown_from_ns, running.known_from_ns, running.first_ns = saved.until_ns, None, None
        running.is_partial = not tag.is_whole
        if not tag.is_whole and at.cause is not Cause.TAKEOVER:
            running.known_from_ns = at.monotonic_ns  # a lower bound: the span may end without a value
            # The history can close the gap, unless inner spans or the end of a `while` span are missing.
            running.is_partial = running.spans is not None or self.plan.every is None
            if running.bridges_gaps or saved.has_gap:
                running.mark_gap()
        if running.spans is not None:
            running.spans.discard_before(saved.spans_until_ns + 1)
            running.spans.resume(running.tag, saved.state, tag.estimate)

    def packed_state(self, monotonic_ns: int, names: int) -> SavedPackedGroup | None:
        """Return the state to save without unpacking the tags, or None if they are not packed."""
        packed = self.tags.packed_states()
        if packed is None:
            return None
        return SavedPackedGroup(
            names=names,
            place=self.plan.place,
            start_ns=self.start_ns,
            until_ns=max(self._covered_ns, monotonic_ns + self.clock_offset_ns),
            befores=packed[0],
            states=packed[1],
            has_gap=self.tags.has_packed_gap,
            told=group_result(self.results.last, self.results.inherited, len(self.plan.tags)),
        )

    def start_from_held_values(self) -> None:
        """After a reload, start new tags from the values that their sources already hold."""
        for running in self.running:
            for source in self.sources:
                if source.layout is self.plan.sources[running.tag.source] and source.rows:
                    from_ns = source.rows[0].from_ns
                    running.record_first_value(from_ns, from_ns + self.clock_offset_ns)

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """As `Group.adopt`."""
        super().adopt(old, columns)
        self.start_ns = old.start_ns
        for column, before in columns.items():
            self.running[column].adopt(old.running[before])


def _opening_result(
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
