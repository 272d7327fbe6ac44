"""Spans that stay open for late values: `{expr: hours(running), every: 1h, late: 2h}`.

Each value is placed by its timestamp, as in the history. That costs more than aggregating whole scans, so
only tags with `late` do it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from itertools import pairwise
from typing import Final, Self

from msgspec.structs import replace

from gateway.core.aggregates.delta import (
    corrected_rise,
    correction_for,
    is_anchored,
    is_in_outage,
    without_anchor,
)
from gateway.core.aggregates.time_functions import (
    TAG_FUNCTIONS,
    State,
    end_input,
    forget_level,
    join_backfill,
    join_states,
    next_span_state,
    upgrade_state,
)
from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, LEVEL_MASK, NOT_YET_READ, PARTIAL, Quality, of_value, worst
from gateway.core.samples import Sample
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.journal.span_summary import is_outage
from gateway.pipeline.windows.clock_steps import (
    continued_end_ns,
    is_interrupted,
    saved_level,
    span_ahead,
    survives_step,
)
from gateway.pipeline.windows.group import CLOCK_CHECK_NS, Group
from gateway.pipeline.windows.missing import BackfillRequest, MissingTag, TagHistory
from gateway.pipeline.windows.open_span import InnerSpanValues, OpenSpan, ReadingValues, SpanValues
from gateway.pipeline.windows.past_state import FinishedSpan, Past
from gateway.pipeline.windows.plan import STEPS_PER_WINDOW, WindowGroup, WindowPlan
from gateway.pipeline.windows.running import PARTLY_KNOWN, proven_value, result
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    SavedTag,
    span_result,
)
from gateway.pipeline.windows.snapshot import Resumption, SharedTag

# delay before a span is republished, because late values arrive in bursts
REPUBLISH_DELAY_NS: Final = NS_PER_S


class LateGroup(Group):
    """Tags with the same `every` and `late`."""

    def __init__(self, plan: WindowGroup, site: WindowPlan, *, wall_ns: int, monotonic_ns: int) -> None:
        super().__init__(plan, clock_offset_ns=wall_ns - monotonic_ns, zone=site.zone)
        assert plan.every is not None
        self._every: Final = plan.every
        self._of_spans: Final = site.of_spans
        self._holds_ns: Final = site.holds_ns
        self._tags: Final[dict[Layout, dict[int, list[int]]]] = {}  # columns of the group, by source
        for column, tag in enumerate(plan.tags):
            self._tags.setdefault(plan.sources[tag.source], {}).setdefault(tag.column, []).append(column)
        self._current_samples: dict[int, Sample] = {}  # current input sample, by group column
        self._fillers: dict[int, Sample] = {}  # the newest stored event since the input has had no value
        self._before_outage_ns: dict[int, int] = {}  # time of the last sample before the latest outage
        self._spans: deque[OpenSpan] = deque()  # newest last
        self._changed_ns = NEVER_NS  # when a finished span is next republished
        # samples up to this time are ignored: a previous run included them, or the input has changed since
        self._spans_until_ns: dict[int, int] = {}
        # times of the first values, until the history is queried for the time before
        self._first_ns: dict[int, int] = {}
        self._from_history: Collection[int] = ()  # columns whose next span continues from the history
        self._has_partner_spans = False
        self._next_corrections: dict[
            int, list[tuple[float, int, bool]]
        ] = {}  # for a span that has not started
        self._start_span(wall_ns)
        self._spans[-1].is_partial = wall_ns > self.start_ns

    def _start_span(self, wall_ns: int, *, is_partial: bool = False) -> None:
        self._covered_ns = 0
        start_ns, end_ns = self._every.bounds_ns(wall_ns, self._zone)
        self._spans.append(self._span(start_ns, end_ns, is_partial=is_partial))
        self._spans[-1].corrections.update(self._next_corrections)
        self._next_corrections = {}
        if len(self._spans) > 1:
            self._carry(self._spans[-2], self._spans[-1])
        for column in self._from_history:
            carried = self._spans[-1].carried
            carried[column] = forget_level(
                TAG_FUNCTIONS[self.plan.tags[column].function], carried.get(column)
            )
        self._from_history = ()
        while self._spans[0].end_ns + self.plan.late_ns < wall_ns:
            self._spans.popleft()
        self._schedule_next()

    def _carry(self, span: OpenSpan, following: OpenSpan) -> None:
        """Let counters continue from their last value in the previous span."""
        skipped = self._every.spans_in(following.start_ns - span.end_ns)
        for column, tag in enumerate(self.plan.tags):
            function, values = TAG_FUNCTIONS[tag.function], span.values[column]
            if function.carry is not None and isinstance(values, ReadingValues):
                is_stale = span.end_ns < following.start_ns or not values.is_known_at_end()
                following.carried[column] = next_span_state(
                    function, self._state(span, column, span.end_ns)[0], is_stale=is_stale, skipped=skipped
                )

    def _carry_corrections(self) -> None:
        for span, following in pairwise(self._spans) if self._changed_ns != NEVER_NS else ():
            if following.carried:
                self._carry(span, following)

    def _state(self, span: OpenSpan, column: int, until_ns: int) -> tuple[State, int]:
        """Return the state of a tag up to a time, and the number of ns for which it had no value."""
        function = TAG_FUNCTIONS[self.plan.tags[column].function]
        state, missing_ns = span.values[column].state(until_ns)
        before = join_states(function, span.carried.get(column), span.before.get(column))
        state = join_states(function, before, state)
        for amount, jumps, is_in_gap in span.corrections.get(column, ()) if state is not None else ():
            state = corrected_rise(state, amount, jumps, is_in_gap=is_in_gap)
        return state, missing_ns

    def _span(self, start_ns: int, end_ns: int, *, is_partial: bool) -> OpenSpan:
        values = [self._values(column, start_ns, end_ns) for column in range(len(self.plan.tags))]
        return OpenSpan(start_ns, end_ns, values, is_partial=is_partial)

    def _values(self, column: int, start_ns: int, end_ns: int) -> SpanValues:
        tag, point = self.plan.tags[column], self.plan.layout.points[column]
        source = self.plan.sources[tag.source]
        current = self._fillers.get(column, self._current_samples.get(column))
        if source in self._of_spans:
            return InnerSpanValues(tag, start_ns, end_ns, self._of_spans[source])
        holds_ns, after_ns = self._holds_ns.get(source, 0), self._before_outage_ns.get(column, 0)
        return ReadingValues(tag, point, start_ns, end_ns, holds_ns=holds_ns, held=current, after_ns=after_ns)

    def _is_of_spans(self, column: int) -> bool:
        return self.plan.sources[self.plan.tags[column].source] in self._of_spans

    def _quality(self, column: int) -> Quality:
        current = self._current_samples.get(column)
        return BAD | NOT_YET_READ if current is None else of_value(current.quality)

    def _schedule_next(self) -> None:
        self.start_ns, self.end_ns = self._spans[-1].start_ns, self._spans[-1].end_ns
        self.next_ns = min(self.end_ns, self._changed_ns)

    # Input

    def add_batch(self, batch: Batch, proven: Mapping[int, Value]) -> None:
        """Process a batch from one of the sources. `proven` is by row."""
        tags, is_of_spans = self._tags[batch.layout], batch.layout in self._of_spans
        add = self._add_older if batch.cause is BatchCause.HISTORY else self._add_current
        for row, source_column in enumerate(columns_of(batch)):
            if source_column in tags:
                sample = _sample(batch, row, source_column)
                for column in tags[source_column]:
                    if is_of_spans:
                        self._add_inner_span(column, sample, proven.get(row))
                    else:
                        add(column, sample)

    def correct_sum(self, column: int, time_ns: int, value: Value, amount: float | None, jumps: int) -> None:
        """As `SpanGroup.correct_sum`, before the value is added."""
        span = next((span for span in self._spans if time_ns < span.end_ns), self._spans[-1])
        state = self._state(span, column, time_ns)[0]
        if state is not None and (amount := correction_for(state, value, amount)) is not None:
            corrections = span.corrections if time_ns < span.end_ns else self._next_corrections
            corrections.setdefault(column, []).append((amount, jumps, is_in_outage(state)))

    def _add_inner_span(self, column: int, sample: Sample, proven: Value) -> None:
        if sample.time_ns <= self._spans_until_ns.get(column, -1):
            return
        if sample.time_ns >= self._current_samples.get(column, sample).time_ns:
            self._current_samples[column] = sample
        value = self.plan.tags[column].inner_value(sample.value, proven)
        for span in self._spans:
            if isinstance(values := span.values[column], InnerSpanValues):
                values.add_sample(replace(sample, value=value))
                values.spans.mark_estimate(sample.time_ns, proven)
        self._republish_for(sample)

    def _add_current(self, column: int, sample: Sample) -> None:
        """Add a value that the hub made current, no earlier than the value that it replaced."""
        shown = self._current_samples.get(column)
        held = self._fillers.pop(column, shown)
        if held is shown and shown is not None and is_outage(shown.quality) and is_outage(sample.quality):
            self._current_samples[column] = replace(shown, quality=sample.quality)  # it is still one outage
            return
        if held is not None and is_outage(sample.quality) and sample.time_ns <= held.time_ns:
            sample = replace(sample, time_ns=sample.received_ns)  # a stale value keeps its timestamp
        if held is not None and sample.time_ns < held.time_ns:
            # The replaced value keeps a nanosecond, so that an outage still marks its span.
            at_ns = held.time_ns + 1
            sample = replace(sample, time_ns=at_ns, received_ns=max(at_ns, sample.received_ns))
        if shown is not None and is_outage(sample.quality) and not is_outage(shown.quality):
            self._before_outage_ns[column] = shown.time_ns
        if sample.time_ns > self._spans_until_ns.get(column, -1):
            self._current_samples[column] = sample
            self._place(column, sample, held)

    def _add_older(self, column: int, sample: Sample) -> None:
        """Add an event that the hub did not make current. It has a duration only within an outage."""
        if sample.time_ns <= self._spans_until_ns.get(column, -1):
            return
        shown = self._current_samples.get(column)
        held = self._fillers.get(column, shown)
        if held is None or sample.time_ns >= held.time_ns:
            if shown is not None and not is_outage(shown.quality):
                for span in self._spans:
                    if isinstance(values := span.values[column], ReadingValues):
                        values.count(sample)
                self._republish_for(sample)
                return
            self._fillers[column] = sample
        self._place(column, sample, held)

    def _end_fillers(self) -> None:
        """End the stored events of each outage that goes on, at the arrival of the last one."""
        for column, filler in list(self._fillers.items()):
            if (shown := self._current_samples.get(column)) is not None:
                at_ns = filler.received_ns
                self._add_current(column, replace(shown, time_ns=at_ns, received_ns=at_ns))

    def _place(self, column: int, sample: Sample, held: Sample | None) -> None:
        """Add a sample to the spans that it affects. `held` is the newest one before it."""
        reaches_ns = sample.time_ns if held is None else min(held.time_ns, sample.time_ns)
        if held is None or column in self._first_ns:
            self._first_ns[column] = min(sample.time_ns, self._first_ns.get(column, NEVER_NS))
        for span in reversed(self._spans):
            if span.end_ns <= reaches_ns:
                break  # this span and earlier ones are unaffected
            span.values[column].add_sample(sample)
        self._republish_for(sample)

    def _republish_for(self, sample: Sample) -> None:
        if len(self._spans) > 1 and sample.time_ns < self.start_ns:
            self._changed_ns = min(self._changed_ns, sample.received_ns + REPUBLISH_DELAY_NS)
            self.next_ns = min(self.next_ns, self._changed_ns)

    # Results

    def due(self, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the next new or corrected results, if any. Call at `next_ns` or later."""
        newest = self._spans[-1]
        if newest.end_ns <= wall_ns and newest.end_ns <= self.next_ns:
            self._end_fillers()
            self._carry_corrections()
            batch = self._changed_results(newest, wall_ns, monotonic_ns)
            has_slept = wall_ns - newest.end_ns > CLOCK_CHECK_NS
            self._start_span(wall_ns if has_slept else newest.end_ns, is_partial=has_slept)
            return batch
        self._carry_corrections()
        for span in list(self._spans)[:-1]:
            if (correction := self._changed_results(span, wall_ns, monotonic_ns)) is not None:
                return correction
        self._changed_ns = NEVER_NS
        self._schedule_next()
        return None

    def _results(self, span: OpenSpan, until_ns: int) -> dict[int, tuple[Value, Quality]]:
        return {column: self._result(span, column, until_ns) for column in range(len(self.plan.tags))}

    def _result(self, span: OpenSpan, column: int, until_ns: int) -> tuple[Value, Quality]:
        tag, point = self.plan.tags[column], self.plan.layout.points[column]
        state, missing_ns = self._state(span, column, until_ns)
        quality = self._quality(column)
        is_whole, values = self._is_whole(span, column, missing_ns), span.values[column]
        if (
            not is_whole
            and tag.function == "delta"
            and state is not None
            and isinstance(values, ReadingValues)
        ):
            is_whole = column not in span.partial_columns and is_anchored(state) and values.is_known_at_end()
        return result(tag, point, TAG_FUNCTIONS[tag.function], state, quality, is_whole=is_whole)

    def _is_whole(self, span: OpenSpan, column: int, missing_ns: int) -> bool:
        is_whole = missing_ns <= span.filled_ns.get(column, 0) and column not in span.partial_columns
        return is_whole and not (span.is_partial and self._is_of_spans(column))

    def _changed_results(self, span: OpenSpan, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the results of a finished span that changed since they were last published, or None."""
        results = self._results(span, span.end_ns)
        before = span.published or {}
        new = {column: outcome for column, outcome in results.items() if before.get(column) != outcome}
        if before and self._has_partner_spans:  # the lack of a value must not replace the partner's result
            new = {column: outcome for column, outcome in new.items() if outcome[0] is not None}
        span.published = results
        if self._is_latest(span):
            self.results.inherited |= {
                column: span_result(value, quality, span.start_ns, self._proven(span, column, quality))
                for column, (value, quality) in new.items()
            }
        return self._batch(span, new, wall_ns, monotonic_ns) if new else None

    def _proven(self, span: OpenSpan, column: int, quality: Quality) -> float | None:
        if not quality & PARTIAL:
            return None
        tag, values = self.plan.tags[column], span.values[column]
        if isinstance(values, InnerSpanValues) and tag.function != "delta":
            return values.spans.proven(tag, span.before.get(column), span.start_ns)
        return proven_value(tag, self._state(span, column, span.end_ns)[0])

    def _is_latest(self, span: OpenSpan) -> bool:
        """Return whether no later span has been published, so that this span's results are the current
        values.
        """
        return all(other.start_ns <= span.start_ns or other.published is None for other in self._spans)

    def _batch(
        self, span: OpenSpan, results: Mapping[int, tuple[Value, Quality]], wall_ns: int, monotonic_ns: int
    ) -> Batch:
        # a historical result does not replace the current value
        cause = BatchCause.EVENT if self._is_latest(span) else BatchCause.HISTORY
        return Batch(
            layout=self.plan.layout,
            values=tuple([value for value, _ in results.values()]),
            quality=tuple([quality for _, quality in results.values()]),
            received_ns=wall_ns,
            monotonic_ns=monotonic_ns,
            columns=tuple(results),
            kind=BatchKind.EVENT,
            cause=cause,
            source_time_ns=span.start_ns,
        )

    def clock_was_set(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool) -> Iterator[Batch]:
        """Handle a clock change by continuing or splitting the current span, which is then partial.

        Earlier spans are unchanged.
        """
        newest = self._spans[-1]
        until_ns = monotonic_ns + self.clock_offset_ns
        results = {
            column: (value, quality if quality & BAD else worst(quality, PARTLY_KNOWN))
            for column, (value, quality) in self._results(newest, until_ns).items()
        }
        end_ns = continued_end_ns(
            self._every,
            self._zone,
            start_ns=newest.start_ns,
            left_ns=newest.end_ns - until_ns,
            wall_ns=wall_ns,
            is_synchronised=is_synchronised,
        )
        states = {column: self._state(newest, column, until_ns)[0] for column in results}
        newest.published = results
        if end_ns is None and max(until_ns, self._covered_ns) > newest.start_ns:
            yield self._batch(newest, results, wall_ns, monotonic_ns)
        self.clock_offset_ns = wall_ns - monotonic_ns
        self._current_samples = {
            column: replace(current, time_ns=wall_ns, received_ns=wall_ns)
            for column, current in self._current_samples.items()
        }
        self._spans.clear()
        self._before_outage_ns.clear()
        self._fillers.clear()
        self._spans_until_ns = {at: ns for at, ns in self._spans_until_ns.items() if self._is_of_spans(at)}
        self._changed_ns = NEVER_NS
        if end_ns is None:
            self._start_span(wall_ns, is_partial=True)
            self.start_ns = self._spans[-1].start_ns = wall_ns
        else:
            self._first_ns.clear()
            self._continue((newest.start_ns, end_ns), states, until_ns=until_ns, wall_ns=wall_ns)

    def _continue(
        self, bounds_ns: tuple[int, int], states: Mapping[int, State], *, until_ns: int, wall_ns: int
    ) -> None:
        """Continue a span from `wall_ns`, with the states that it had at `until_ns` by another clock."""
        span = self._span(wall_ns, max(bounds_ns[1], wall_ns + 1), is_partial=True)
        span.start_ns, self._covered_ns = bounds_ns[0], max(self._covered_ns, until_ns)
        span.partial_columns.update(range(len(self.plan.tags)))
        for column, state in states.items():
            span.unknown_from_ns[column] = self._covered_ns
            if survives_step(TAG_FUNCTIONS[self.plan.tags[column].function], self._every, wall_ns - until_ns):
                span.before[column] = state
        self._spans = deque([span])
        self._schedule_next()

    # Backfill

    @property
    def needs_backfill(self) -> bool:
        """Whether any tag received its first value since the last call of `missing`."""
        return bool(self._first_ns)

    def missing(self) -> Iterator[BackfillRequest]:
        """Yield each time range that is missing before the tags' first values, once."""
        first, self._first_ns, newest = self._first_ns, {}, self._spans[-1]
        tags_by_range: dict[tuple[int, int], list[MissingTag]] = {}
        for column, to_ns in first.items():
            if (from_ns := newest.unknown_from_ns.get(column, newest.start_ns)) < to_ns:
                tags_by_range.setdefault((from_ns, to_ns), []).append(MissingTag.of(self.plan, column))
        for (from_ns, to_ns), tags in tags_by_range.items():
            yield BackfillRequest(
                tags,
                from_ns=from_ns,
                to_ns=to_ns,
                step_ns=0,
                span_ns=newest.start_ns,
                put=partial(self._fill, newest),
            )

    def _fill(self, span: OpenSpan, history: Mapping[int, TagHistory]) -> None:
        for column, stored in history.items() if span.published is None else ():
            if column in self._followed:
                continue
            function = TAG_FUNCTIONS[self.plan.tags[column].function]
            span.before[column] = join_backfill(function, span.before.get(column), stored.states[0])
            span.filled_ns[column] = stored.known_ns[0]

    # Redundant pairs

    def _recent(self) -> list[OpenSpan]:
        """Return the finished spans that a pair shares: as many as an `over` window has steps."""
        return list(self._spans)[-STEPS_PER_WINDOW - 1 : -1]

    def lacks_past(self, column: int) -> bool:
        """Return whether the partner may know more about a finished span."""
        if any(source in self._of_spans for source in self.plan.sources):
            return False
        return self._spans[0].start_ns + self.plan.late_ns > self.start_ns or not all(
            _is_good(span, column) for span in self._recent()
        )

    def past(self, column: int, key: StateKey) -> Past:
        """Return the finished spans of a tag."""
        spans = []
        for span in self._recent():
            if isinstance(values := span.values[column], ReadingValues):
                until_ns = max(values.final_gap_ns, span.unknown_from_ns.get(column, 0))
                spans.append(
                    FinishedSpan(
                        span.start_ns, span.end_ns, until_ns, self._state(span, column, span.end_ns)[0]
                    )
                )
        return Past(key, spans=spans)

    def follow_past(self, column: int, past: Past) -> None:
        """Take the partner's state of the finished spans with a gap. A correction is then partial."""
        name, spans = self.plan.tags[column].function, {span.end_ns: span for span in self._recent()}
        self._has_partner_spans = True
        for other in reversed(past.spans):
            if other.end_ns <= self._spans[0].start_ns:
                added = spans[other.end_ns] = self._span(other.start_ns, other.end_ns, is_partial=True)
                added.published = self._results(added, added.end_ns)
                self._spans.appendleft(added)
            span = spans.get(other.end_ns)
            if span is None or span.published is None or _is_good(span, column):
                continue
            # Only for an extreme does it not matter if both gateways count a value.
            from_ns = (
                span.start_ns if name in {"min", "max"} else min(other.counted_until_ns, span.end_ns - 1)
            )
            span.replace_column(column, self._values(column, from_ns, span.end_ns))
            span.before[column] = upgrade_state(TAG_FUNCTIONS[name], other.state)
            span.published[column] = self._result(span, column, span.end_ns)

    # Reloads and restarts

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """As `Group.adopt`."""
        if old._covered_ns and old.end_ns != self.end_ns and old._zone == self._zone:  # the clock is behind
            self._continue((old.start_ns, old.end_ns), {}, until_ns=old._covered_ns, wall_ns=self.start_ns)
        super().adopt(old, columns)
        self._has_partner_spans = old._has_partner_spans
        newest = self._spans.pop()
        for other in old._spans:
            is_newest = other.end_ns == newest.end_ns
            span = newest if is_newest else self._span(other.start_ns, other.end_ns, is_partial=True)
            for column, before in columns.items():
                span.copy_column(column, other, before)
            if not is_newest:
                self._spans.append(span)
        self._spans.append(newest)
        for column, before in columns.items():
            if before in old._current_samples:
                self._current_samples[column] = old._current_samples[before]
            if before in old._fillers:
                self._fillers[column] = old._fillers[before]
            self._before_outage_ns[column] = old._before_outage_ns.get(before, 0)
            self._spans_until_ns[column] = old._spans_until_ns.get(before, -1)
        self._changed_ns = old._changed_ns
        self.next_ns = min(self.next_ns, old._changed_ns)

    def mark_partial(self, column: int) -> None:
        """As `Group.mark_partial`."""
        self._spans[-1].partial_columns.add(column)

    def change_inputs(self, columns: Collection[int], wall_ns: int) -> None:
        """As `Group.change_inputs`. A counter accepts no more late values from before the change."""
        newest = self._spans[-1]
        newest.partial_columns.update(columns)
        counters = [column for column in columns if self.plan.tags[column].function == "delta"]
        for column in counters:
            newest.before[column] = end_input(TAG_FUNCTIONS["delta"], self._state(newest, column, wall_ns)[0])
            newest.corrections.pop(column, None)
            if self._is_of_spans(column):
                self._spans_until_ns[column] = self._until_ns(column)
                continue
            if (current := self._current_samples.get(column)) is not None:
                unread = replace(
                    current, time_ns=wall_ns, received_ns=wall_ns, value=None, quality=BAD | NOT_YET_READ
                )
                self._add_current(column, unread)
            self._spans_until_ns[column] = wall_ns - 1
        empty = self._span(min(newest.start_ns, wall_ns), newest.end_ns, is_partial=True)
        for column in counters:
            newest.values[column] = empty.values[column]

    def snapshot(self, monotonic_ns: int) -> dict[int, SharedTag]:
        """As `Group.snapshot`."""
        tags, newest, now_ns = {}, self._spans[-1], monotonic_ns + self.clock_offset_ns
        for column, (tag, key) in enumerate(zip(self.plan.tags, self.plan.state_keys(), strict=True)):
            state, missing_ns = self._state(newest, column, now_ns)
            # A correction that still waits would move the reading from which a counter starts.
            is_partial = column in newest.partial_columns or self._changed_ns != NEVER_NS
            if tag.function == "delta" and state is not None and is_partial:
                state = without_anchor(state)
            is_reading, estimate = not self._quality(column) & LEVEL_MASK, None
            if isinstance(values := newest.values[column], InnerSpanValues):
                is_reading, estimate = (
                    True,
                    values.spans.estimate(tag, newest.before.get(column), self.start_ns),
                )
            saved = self._saved_tag(key, column, state, now_ns=now_ns, spans_until_ns=self._until_ns(column))
            is_whole = is_reading and self._is_whole(newest, column, missing_ns)
            tags[column] = SharedTag(saved, is_whole, is_reading, estimate=estimate)
        return tags

    def _until_ns(self, column: int) -> int:
        if not self._is_of_spans(column):
            return -1
        current = self._current_samples.get(column)
        return self._spans_until_ns.get(column, -1) if current is None else current.time_ns

    def _resume_span(self, first: SavedTag, _saved: Mapping[int, SavedTag], at: Resumption) -> None:
        if (ahead := span_ahead(first, self._every, self._zone, at)) is not None:
            self._continue(ahead, {}, until_ns=first.until_ns, wall_ns=at.wall_ns)
        elif first.start_ns != self.start_ns and is_interrupted(first, self._every, self._zone, at):
            self._spans.clear()
            self._start_span(first.start_ns, is_partial=True)
            self.start_ns = self._spans[-1].start_ns = first.start_ns
            self._from_history = at.from_history if self.end_ns <= at.wall_ns else ()

    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        span, saved, own = self._spans[-1], tag.saved, self.plan.tags[column]
        function = TAG_FUNCTIONS[own.function]
        self._spans_until_ns[column] = saved.spans_until_ns
        if saved.start_ns != span.start_ns:
            if not self._is_of_spans(column):
                span.carried[column] = saved_level(function, column, saved, at)
            return
        if at.cause is Cause.TAKEOVER:  # the partner's state does not show where a late value belongs
            from_ns = span.start_ns if self._is_of_spans(column) else min(at.wall_ns, span.end_ns - 1)
            span.replace_column(column, self._values(column, from_ns, span.end_ns))
        elif own.function == "delta" and saved.until_ns < min(
            at.stopped_ns, span.start_ns + self.plan.late_ns
        ):
            self.mark_partial(column)  # after the save, a correction may have moved its first reading
        is_valid = span.start_ns <= at.wall_ns or survives_step(
            function, self._every, at.wall_ns - saved.until_ns
        )
        span.before[column], span.unknown_from_ns[column] = saved.state if is_valid else None, saved.until_ns
        if isinstance(values := span.values[column], InnerSpanValues):
            values.spans.resume(own, saved.state, tag.estimate)


def _is_good(span: OpenSpan, column: int) -> bool:
    return span.published is not None and column in span.published and not span.published[column][1]


def _sample(batch: Batch, row: int, column: int) -> Sample:
    times, quality = batch.source_time_ns, batch.quality
    time_ns = times[row] if isinstance(times, tuple) else times
    # a future timestamp means that the device's clock is wrong
    is_device_time = time_ns is not None and time_ns <= batch.received_ns
    return Sample(
        key=(1, 0, row),
        point=batch.layout.points[column],
        time_ns=time_ns if time_ns is not None and is_device_time else batch.received_ns,
        is_device_time=is_device_time,
        received_ns=batch.received_ns,
        monotonic_ns=0,
        value=batch.values[row],
        quality=quality[row] if isinstance(quality, tuple) else quality,
        time_quality=0,
        is_stored=is_device_time,
        is_repeated=batch.is_repeated,
    )
