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
    correction_for,
    could_count,
    is_in_outage,
    without_anchor,
)
from gateway.core.aggregates.time_functions import (
    TAG_FUNCTIONS,
    Function,
    end_input,
    forget_level,
    next_span_state,
    upgrade_state,
)
from gateway.core.batch import Batch, BatchCause, BatchKind, columns_of
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout, Value
from gateway.core.quality import (
    BAD,
    LEVEL_MASK,
    NOT_YET_READ,
    PARTIAL,
    worst,
)
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.windows.clock_steps import (
    continued_end_ns,
    is_interrupted,
    saved_level,
    span_ahead,
    survives_step,
)
from gateway.pipeline.windows.group import CLOCK_CHECK_NS, Group
from gateway.pipeline.windows.late_input import LateInput, sample_of
from gateway.pipeline.windows.missing import BackfillRequest, MissingTag, TagHistory
from gateway.pipeline.windows.open_span import OpenSpan, ReadingValues, Span
from gateway.pipeline.windows.past_state import FinishedSpan, Past
from gateway.pipeline.windows.plan import STEPS_PER_WINDOW, WindowGroup, WindowPlan
from gateway.pipeline.windows.running import PARTLY_KNOWN, InnerSpans
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    SavedTag,
    span_result,
)
from gateway.pipeline.windows.snapshot import Resumption, SharedTag

# delay before a span is republished, because late values arrive in bursts
REPUBLISH_DELAY_NS: Final = NS_PER_S
_EXTREMES: Final = frozenset({"min", "max"})


class LateGroup(Group):
    """Tags with the same `every` and `late`."""

    def __init__(self, plan: WindowGroup, site: WindowPlan, *, wall_ns: int, monotonic_ns: int) -> None:
        super().__init__(plan, clock_offset_ns=wall_ns - monotonic_ns, zone=site.zone)
        assert plan.every is not None
        self._every: Final = plan.every
        self._of_spans: Final = site.of_spans
        self._holds_ns: Final = site.holds_ns
        self._columns: Final[dict[Layout, dict[int, list[int]]]] = {}  # by source and its column
        for column, tag in enumerate(plan.tags):
            self._columns.setdefault(plan.sources[tag.source], {}).setdefault(tag.column, []).append(column)
        self._inputs: Final = [LateInput() for _ in plan.tags]
        self._spans: deque[Span] = deque()  # newest last
        self._changed_ns = NEVER_NS  # when a finished span is next republished
        self._from_history: Collection[int] = ()  # columns whose next span continues from the history
        self._has_partner_spans = False
        self.needs_backfill = False  # a tag has received its first value since the last call of `missing`
        self._next_corrections: dict[int, list[tuple[float, int, bool]]] = {}  # by column, for the next span
        self._start_span(wall_ns, is_partial=wall_ns > self._every.bounds_ns(wall_ns, self._zone)[0])

    # Spans

    def _start_span(self, wall_ns: int, *, is_partial: bool) -> None:
        span = self._span(*self._every.bounds_ns(wall_ns, self._zone), is_partial=is_partial)
        if self._spans:
            self._carry(self._spans[-1], span)
        for column, corrections in self._next_corrections.items():
            span.tags[column].corrections = corrections
        for column in self._from_history:
            span.tags[column].carried = forget_level(self._function(column), span.tags[column].carried)
        self._next_corrections, self._from_history, self._covered_ns = {}, (), 0
        self._spans.append(span)
        while self._spans[0].end_ns + self.plan.late_ns < wall_ns:
            self._spans.popleft()
        self._schedule_next()

    def _span(self, start_ns: int, end_ns: int, *, is_partial: bool = True) -> Span:
        """With `is_partial`, inner spans may be missing. Readings show their own gaps."""
        tags = []
        for column, tag in enumerate(self.plan.tags):
            values = self._values(column, start_ns, end_ns)
            tags.append(
                OpenSpan(tag.function, values, is_partial=is_partial and isinstance(values, InnerSpans))
            )
        return Span(start_ns, end_ns, tags)

    def _values(self, column: int, start_ns: int, end_ns: int) -> ReadingValues | InnerSpans:
        tag, point, own = self.plan.tags[column], self.plan.layout.points[column], self._inputs[column]
        if (source := self.plan.sources[tag.source]) in self._of_spans:
            return InnerSpans(tag.aggregate, self._of_spans[source])
        holds_ns, held = self._holds_ns.get(source, 0), own.filler or own.shown
        return ReadingValues(
            tag, point, start_ns, end_ns, holds_ns=holds_ns, held=held, after_ns=own.before_outage_ns
        )

    def _function(self, column: int) -> Function:
        return TAG_FUNCTIONS[self.plan.tags[column].function]

    def _carry(self, span: Span, following: Span) -> None:
        """Let counters continue from their last value in the previous span."""
        skipped = self._every.spans_in(following.start_ns - span.end_ns)
        for column, tag in enumerate(span.tags):
            function, is_replaced = self._function(column), following.tags[column].is_replaced
            if function.carry is not None and isinstance(tag.values, ReadingValues) and not is_replaced:
                is_stale = span.end_ns < following.start_ns or not tag.values.is_known_at_end()
                following.tags[column].carried = next_span_state(
                    function, tag.state(span.end_ns)[0], is_stale=is_stale, skipped=skipped
                )

    def _schedule_next(self) -> None:
        self.start_ns, self.end_ns = self._spans[-1].start_ns, self._spans[-1].end_ns
        self.next_ns = min(self.end_ns, self._changed_ns)

    def clock_was_set(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool) -> Iterator[Batch]:
        """As `Group.clock_was_set`. Finished spans accept no more late values."""
        newest, until_ns = self._spans[-1], monotonic_ns + self.clock_offset_ns
        end_ns = continued_end_ns(
            self._every,
            self._zone,
            start_ns=newest.start_ns,
            left_ns=newest.end_ns - until_ns,
            wall_ns=wall_ns,
            is_synchronised=is_synchronised,
        )
        if end_ns is None and max(until_ns, self._covered_ns) > newest.start_ns:
            results = {
                column: (value, quality if quality & BAD else worst(quality, PARTLY_KNOWN))
                for column, (value, quality) in self._results(newest, until_ns).items()
            }
            yield self._batch(newest, results, wall_ns, monotonic_ns)
        self.clock_offset_ns, self._changed_ns = wall_ns - monotonic_ns, NEVER_NS
        for own, tag in zip(self._inputs, newest.tags, strict=True):
            own.restart_at(wall_ns)
            if isinstance(tag.values, ReadingValues):
                own.counted_ns = -1
        if end_ns is None:
            self._reopen(wall_ns)
            return
        self._continue((newest.start_ns, end_ns), until_ns=until_ns, wall_ns=wall_ns)
        for column, tag in enumerate(self._spans[-1].tags):
            self._inputs[column].first_ns, tag.unknown_from_ns = None, self._covered_ns
            if survives_step(self._function(column), self._every, wall_ns - until_ns):
                tag.before = newest.tags[column].state(until_ns)[0]

    def _reopen(self, start_ns: int) -> None:
        """Replace all spans with a partial one that is dated `start_ns`."""
        self._spans.clear()
        self._start_span(start_ns, is_partial=True)
        self.start_ns = self._spans[-1].start_ns = start_ns

    def _continue(self, bounds_ns: tuple[int, int], *, until_ns: int, wall_ns: int) -> None:
        """Replace all spans with the rest of one that has run until `until_ns` by another clock."""
        span = self._span(wall_ns, max(bounds_ns[1], wall_ns + 1))
        span.start_ns, self._covered_ns = bounds_ns[0], max(self._covered_ns, until_ns)
        for tag in span.tags:
            tag.is_partial = True
        self._spans = deque([span])
        self._schedule_next()

    # Input

    def add_batch(self, batch: Batch, proven: Mapping[int, Value]) -> None:
        """Process a batch from one of the sources. `proven` is by row."""
        columns, is_of_spans = self._columns[batch.layout], batch.layout in self._of_spans
        for row, source_column in enumerate(columns_of(batch)):
            if source_column not in columns:
                continue
            sample = sample_of(batch, row, source_column)
            for column in columns[source_column]:
                own = self._inputs[column]
                if not is_of_spans and batch.cause is not BatchCause.HISTORY:
                    own.add_current(self._spans, column, sample)
                elif sample.time_ns <= own.counted_ns:
                    continue
                elif is_of_spans:
                    value = self.plan.tags[column].inner_value(sample.value, proven.get(row))
                    own.add_inner_span(self._spans, column, replace(sample, value=value), proven.get(row))
                else:
                    own.add_older(self._spans, column, sample)
                self.needs_backfill |= own.first_ns is not None
                if self._has_partner_spans and _has_events(batch) and sample.is_device_time:
                    holds = batch.cause is BatchCause.EVENT or own.filler is sample
                    self._doubt_partner(column, sample.time_ns, holds=holds)
            if len(self._spans) > 1 and sample.time_ns < self.start_ns:
                self._changed_ns = min(self._changed_ns, sample.received_ns + REPUBLISH_DELAY_NS)
                self.next_ns = min(self.next_ns, self._changed_ns)

    def correct_sum(self, column: int, time_ns: int, value: Value, amount: float | None, jumps: int) -> None:
        """As `SpanGroup.correct_sum`, before the value is added."""
        span = next((span for span in self._spans if time_ns < span.end_ns), self._spans[-1])
        tag = span.tags[column]
        tag.check_gap(time_ns)  # before a return's correction undoes the drop
        state = tag.state(time_ns)[0]
        if state is not None and (amount := correction_for(state, value, amount)) is not None:
            if time_ns < span.end_ns:
                tag.is_partial |= jumps < 0 and could_count(state, amount)
                tag.corrections = [*tag.corrections, (amount, jumps, is_in_outage(state))]
            else:
                self._next_corrections.setdefault(column, []).append((amount, jumps, is_in_outage(state)))

    def mark_partial(self, column: int) -> None:
        """As `Group.mark_partial`."""
        self._spans[-1].tags[column].is_partial = True

    def change_inputs(self, columns: Collection[int], wall_ns: int) -> None:
        """As `Group.change_inputs`. A counter accepts no more late values from before the change."""
        for column in columns:
            tag, own = self._spans[-1].tags[column], self._inputs[column]
            tag.is_partial = True
            if self.plan.tags[column].function != "delta":
                continue
            state = end_input(self._function(column), tag.state(wall_ns)[0])
            if isinstance(tag.values, InnerSpans):
                own.counted_ns = own.newest_ns
            else:
                if own.shown is not None:
                    unread = replace(
                        own.shown,
                        time_ns=wall_ns,
                        received_ns=wall_ns,
                        value=None,
                        quality=BAD | NOT_YET_READ,
                    )
                    own.add_current(self._spans, column, unread)
                own.counted_ns = wall_ns - 1
            tag.replace_values(self._values(column, min(self.start_ns, wall_ns), self.end_ns), state)

    # Results

    def due(self, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the next new or corrected results, if any. Call it at `next_ns` or later."""
        is_at_end = self.end_ns <= min(wall_ns, self.next_ns)
        for column, own in enumerate(self._inputs) if is_at_end else ():
            own.end_filler(self._spans, column)
        for span, following in pairwise(self._spans) if self._changed_ns != NEVER_NS else ():
            self._carry(span, following)
        if is_at_end:
            batch = self._changed_results(self._spans[-1], wall_ns, monotonic_ns)
            has_slept = wall_ns - self.end_ns > CLOCK_CHECK_NS
            self._start_span(wall_ns if has_slept else self.end_ns, is_partial=has_slept)
            return batch
        for span in list(self._spans)[:-1]:
            if (correction := self._changed_results(span, wall_ns, monotonic_ns)) is not None:
                return correction
        self._changed_ns = NEVER_NS
        self._schedule_next()
        return None

    def _results(self, span: Span, until_ns: int) -> dict[int, ValueAndQuality]:
        return {column: self._result(span, column, until_ns) for column in range(len(span.tags))}

    def _result(self, span: Span, column: int, until_ns: int) -> ValueAndQuality:
        tag, point = self.plan.tags[column], self.plan.layout.points[column]
        return span.tags[column].result(tag, point, self._inputs[column].quality, until_ns)

    def _changed_results(self, span: Span, wall_ns: int, monotonic_ns: int) -> Batch | None:
        """Return the results of a finished span that changed since they were last published, or None."""
        new, is_latest = {}, self._is_latest(span)
        for column, (value, quality) in self._results(span, span.end_ns).items():
            tag = span.tags[column]
            # The lack of a value must not replace the partner's result.
            is_lacking = value is None and span.is_published and self._has_partner_spans
            if tag.published != (value, quality) and not is_lacking:
                new[column] = value, quality
                if is_latest:
                    proven = (
                        tag.proven(self.plan.tags[column], span.start_ns, span.end_ns)
                        if quality & PARTIAL
                        else None
                    )
                    self.results.inherited[column] = span_result(value, quality, span.start_ns, proven)
            tag.published = value, quality
        span.is_published = True
        return self._batch(span, new, wall_ns, monotonic_ns) if new else None

    def _is_latest(self, span: Span) -> bool:
        """Return whether no later span has been published, so that this one has the current values."""
        return all(other.start_ns <= span.start_ns or not other.is_published for other in self._spans)

    def _batch(
        self, span: Span, results: Mapping[int, ValueAndQuality], wall_ns: int, monotonic_ns: int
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

    # Backfill

    def missing(self) -> Iterator[BackfillRequest]:
        """As `Group.missing`."""
        newest, tags_by_range = self._spans[-1], dict[tuple[int, int], list[MissingTag]]()
        self.needs_backfill = False
        for column, own in enumerate(self._inputs):
            from_ns, to_ns = newest.tags[column].unknown_from_ns or newest.start_ns, own.first_ns
            own.first_ns = None
            if to_ns is not None and from_ns < to_ns:
                tags_by_range.setdefault((from_ns, to_ns), []).append(MissingTag.of(self.plan, column))
        for (from_ns, to_ns), tags in tags_by_range.items():
            yield BackfillRequest(
                tags,
                from_ns=from_ns,
                to_ns=to_ns,
                step_ns=0,
                span_ns=newest.start_ns,
                put=partial(self._fill, newest, to_ns - from_ns),
            )

    def _fill(self, span: Span, length_ns: int, history: Mapping[int, TagHistory]) -> None:
        for column, stored in () if span.is_published else history.items():
            if column not in self._followed:
                span.tags[column].fill(stored.states[0], known_ns=stored.known_ns[0], length_ns=length_ns)

    # State

    def snapshot(self, monotonic_ns: int) -> dict[int, SharedTag]:
        """As `Group.snapshot`."""
        tags, now_ns = {}, monotonic_ns + self.clock_offset_ns
        for column, (tag, key) in enumerate(zip(self._spans[-1].tags, self.plan.state_keys(), strict=True)):
            own, definition = self._inputs[column], self.plan.tags[column]
            state, is_whole = tag.state(now_ns)
            # A correction that still waits would move the reading from which a counter starts.
            if definition.function == "delta" and state and (tag.is_partial or self._changed_ns != NEVER_NS):
                state = without_anchor(state)
            is_reading, until_ns, estimate = not own.quality & LEVEL_MASK, -1, None
            if isinstance(tag.values, InnerSpans):
                is_reading, until_ns = True, own.newest_ns
                estimate = tag.values.estimate(definition, tag.before, self.start_ns)
            saved = self._saved_tag(key, column, state, now_ns=now_ns, spans_until_ns=until_ns)
            tags[column] = SharedTag(saved, is_whole and is_reading, is_reading, estimate=estimate)
        return tags

    def _resume_span(self, first: SavedTag, _saved: Mapping[int, SavedTag], at: Resumption) -> None:
        if (ahead := span_ahead(first, self._every, self._zone, at)) is not None:
            self._continue(ahead, until_ns=first.until_ns, wall_ns=at.wall_ns)
        elif first.start_ns != self.start_ns and is_interrupted(first, self._every, self._zone, at):
            self._reopen(first.start_ns)
            self._from_history = at.from_history if self.end_ns <= at.wall_ns else ()

    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        own, saved, function = self._spans[-1].tags[column], tag.saved, self._function(column)
        definition = self.plan.tags[column]
        self._inputs[column].counted_ns = saved.spans_until_ns
        if saved.start_ns != self.start_ns:
            if isinstance(own.values, ReadingValues):
                own.carried = saved_level(function, column, saved, at)
            return
        if at.cause is Cause.TAKEOVER:
            own.replace_values(
                self._values(column, min(at.wall_ns, self.end_ns - 1), self.end_ns), saved.state
            )
        elif self.start_ns <= at.wall_ns or survives_step(function, self._every, at.wall_ns - saved.until_ns):
            own.before, own.is_replaced = saved.state, True
        own.unknown_from_ns = saved.until_ns
        if definition.function == "delta" and saved.until_ns < min(
            at.stopped_ns, self.start_ns + self.plan.late_ns
        ):
            own.is_partial = True  # after the save, a correction may have moved its first reading
        if isinstance(own.values, InnerSpans):
            own.values.resume(definition, saved.state, tag.estimate)

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """As `Group.adopt`."""
        if old._covered_ns and old.end_ns != self.end_ns and old._zone == self._zone:  # the clock is behind
            self._continue((old.start_ns, old.end_ns), until_ns=old._covered_ns, wall_ns=self.start_ns)
        super().adopt(old, columns)
        newest = self._spans.pop()
        for other in old._spans:
            span = newest if other.end_ns == newest.end_ns else self._span(other.start_ns, other.end_ns)
            span.is_published = other.is_published
            for column, before in columns.items():
                span.tags[column] = other.tags[before]
            if span is not newest:
                self._spans.append(span)
        self._spans.append(newest)
        for column, before in columns.items():
            self._inputs[column] = old._inputs[before]
        self._has_partner_spans, self._changed_ns = old._has_partner_spans, old._changed_ns
        self._schedule_next()

    # The finished spans, in a pair

    def _recent(self) -> list[Span]:
        """Return the finished spans that a pair shares: as many as an `over` window has steps."""
        return list(self._spans)[-STEPS_PER_WINDOW - 1 : -1]

    def lacks_past(self, column: int) -> bool:
        """Return whether the partner may know more about a finished span."""
        if any(source in self._of_spans for source in self.plan.sources):
            return False
        return self._lacks_spans() or not all(_is_good(span.tags[column]) for span in self._recent())

    def past(self, column: int, key: StateKey) -> Past:
        """As `Group.past`."""
        spans = []
        for span in self._recent():
            if isinstance((tag := span.tags[column]).values, ReadingValues):
                until_ns = max(tag.values.final_gap_ns, tag.unknown_from_ns)
                spans.append(FinishedSpan(span.start_ns, span.end_ns, until_ns, tag.state(span.end_ns)[0]))
        return Past(key, spans=spans)

    def follow_past(self, column: int, past: Past) -> None:
        """Take the partner's state of the finished spans with a gap. A correction is then partial."""
        spans, self._has_partner_spans = {span.end_ns: span for span in self._recent()}, True
        for other in reversed(past.spans):
            if other.end_ns <= self._spans[0].start_ns:
                spans[other.end_ns] = self._add_published(other.start_ns, other.end_ns)
            span = spans.get(other.end_ns)
            if span is None or not span.is_published or _is_good(tag := span.tags[column]):
                continue
            # Only for an extreme does it not matter if both gateways count a value.
            is_extreme = self.plan.tags[column].function in _EXTREMES
            from_ns = span.start_ns if is_extreme else min(other.counted_until_ns, span.end_ns - 1)
            state = upgrade_state(self._function(column), other.state)
            tag.replace_values(self._values(column, from_ns, span.end_ns), state)
            tag.published, tag.partner_ns = self._result(span, column, span.end_ns), other.counted_until_ns
        while len(past.spans) == STEPS_PER_WINDOW and self._lacks_spans():  # the partner has further ones
            self._add_published(*self._every.bounds_ns(self._spans[0].start_ns - 1, self._zone))

    def _lacks_spans(self) -> bool:
        return self._spans[0].start_ns + self.plan.late_ns > self.start_ns

    def _add_published(self, start_ns: int, end_ns: int) -> Span:
        """Add an empty span before the others, whose results the partner has published."""
        span = self._span(start_ns, end_ns)
        span.is_published = True
        for column, tag in enumerate(span.tags):
            tag.published = self._result(span, column, end_ns)
        self._spans.appendleft(span)
        return span

    def _doubt_partner(self, column: int, time_ns: int, *, holds: bool) -> None:
        """Have the partner's results that may lack an event published again, as partial.

        An event that `holds` also replaces the value that the partner has assumed in later spans.
        """
        is_extreme = self.plan.tags[column].function in _EXTREMES
        for span in reversed(self._spans):
            if span.end_ns <= time_ns:
                break
            tag = span.tags[column]
            if time_ns < tag.partner_ns and (holds if time_ns < span.start_ns else not is_extreme):
                tag.published, tag.partner_ns = None, 0


def _has_events(batch: Batch) -> bool:
    """Return whether a batch has changes, as opposed to states with the time of their last change."""
    return batch.cause in {BatchCause.EVENT, BatchCause.HISTORY} and not (
        batch.is_repeated or batch.is_retained
    )


def _is_good(tag: OpenSpan) -> bool:
    return tag.published is not None and not tag.published[1]
