"""Windows with `every`: spans follow the calendar, also when the clock is set. See `clock_steps`."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple, Self

import msgspec

from gateway.core.aggregates.time_functions import (
    State,
    end_input,
    forget_level,
    join_states,
    next_span_state,
)
from gateway.core.aggregates.time_spans import HOUR_S
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.windows.clock_steps import (
    continued_end_ns,
    is_interrupted,
    is_long,
    span_ahead,
    survives_step,
)
from gateway.pipeline.windows.missing import TagHistory
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan
from gateway.pipeline.windows.running import LongRunningTag, RunningTag
from gateway.pipeline.windows.saved import NEVER_NS, SavedTag
from gateway.pipeline.windows.snapshot import Resumption, SharedTag
from gateway.pipeline.windows.span_group import SpanGroup


class LeftSpan(NamedTuple):
    """A running figure whose span was ended by a clock step or a restart. `states` are by column."""

    start_ns: int
    until_ns: int
    states: Mapping[int, State]


class CalendarGroup(SpanGroup):
    """Tags with the same `every`, without `late`."""

    def __init__(
        self, plan: WindowGroup, site: WindowPlan, *, wall_ns: int, monotonic_ns: int, is_synchronised: bool
    ) -> None:
        super().__init__(plan, site, clock_offset_ns=wall_ns - monotonic_ns)
        assert plan.every is not None
        self._every: Final = plan.every
        # monotonic start of the run, until the clock is synchronised
        self.unsure_since_ns = None if is_synchronised else monotonic_ns
        self._has_earlier_values = False  # the span contains values of an earlier run
        self._from_history: Collection[int] = ()  # columns whose next span continues from the history
        self._left: LeftSpan | None = None
        self._start_first_span(wall_ns)
        for running in self.running if wall_ns == self.start_ns else ():
            if running.spans is not None:  # a partner still reports the inner span that has just ended
                running.spans_until_ns = wall_ns - int(running.span_s * NS_PER_S)

    def _start_span(self, wall_ns: int, *, is_partial: bool = False) -> None:
        previous_end_ns, self._has_earlier_values, self._covered_ns = self.end_ns, False, 0
        self.start_ns, self.end_ns = self._every.bounds_ns(wall_ns, self._zone)
        self.next_ns = self._next_ns(wall_ns)
        begins_ns = self.start_ns - self.clock_offset_ns
        skipped = self._every.spans_in(self.start_ns - previous_end_ns)
        for running in self.running:
            running.start_span(begins_ns, is_partial=is_partial, skipped=skipped)
            if running.spans is not None and running.spans_until_ns > wall_ns:
                running.spans_until_ns = -1  # dated before a step back; it would exclude all new spans
        for column in self._from_history:
            running = self.running[column]
            running.before = forget_level(running.function, running.before)
        self._from_history = ()

    def _start_next_span(self, wall_ns: int, *, is_partial: bool) -> None:
        was_ahead = self._every.bounds_ns(self.start_ns, self._zone)[1] != self.end_ns
        super()._start_next_span(wall_ns, is_partial=is_partial or was_ahead)
        self._left = None

    def change_inputs(self, columns: Collection[int], wall_ns: int) -> None:
        """As `Group.change_inputs`."""
        super().change_inputs(columns, wall_ns)
        if (left := self._left) is not None:
            ended = {at: end_input(self.running[at].function, left.states.get(at)) for at in columns}
            self._left = left._replace(states={**left.states, **ended})

    def _missing_range(self, unknown_from_ns: int | None, _to_ns: int) -> tuple[int, int, int]:
        return unknown_from_ns or self.start_ns, 0, self.start_ns

    def _fill(
        self, span_ns: int, steps: range, history: Mapping[int, TagHistory], *, keeps_apart: bool = False
    ) -> None:
        if span_ns == self.start_ns:  # otherwise the span has already ended
            self._has_earlier_values |= any(any(stored.known_ns) for stored in history.values())
            super()._fill(
                span_ns, steps, history, keeps_apart=keeps_apart or self.unsure_since_ns is not None
            )

    # Clock steps

    def clock_was_set(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool) -> Iterator[Batch]:
        """Handle a clock change: continue, move or split the current span, which is then partial."""
        self.aggregate_until(monotonic_ns)
        every, old_ns = self._every, monotonic_ns + self.clock_offset_ns
        for running in self.running:
            running.is_partial = True
        end_ns = continued_end_ns(
            every,
            self._zone,
            start_ns=self.start_ns,
            left_ns=self.end_ns - old_ns,
            wall_ns=wall_ns,
            is_synchronised=is_synchronised,
        )
        covered_ns, is_continued = max(self._covered_ns, old_ns), False
        if end_ns is not None:
            self.clock_offset_ns, self._covered_ns = wall_ns - monotonic_ns, covered_ns
            update_ns = wall_ns + max(0, self.next_ns - old_ns) if self.plan.so_far else NEVER_NS
            self._continue_until(end_ns, wall_ns)
            self.next_ns = min(self.next_ns, update_ns)  # a step does not postpone the next update
        else:
            left = self._left
            if self._was_read_in_span_of(wall_ns, monotonic_ns):
                is_continued = self.plan.so_far and self._has_earlier_values
                if left is None:  # the synchronisation may be wrong; the moved values then return too
                    earlier = [tag.before if self._has_earlier_values else None for tag in self.running]
                    self._leave(self.start_ns, covered_ns, dict(enumerate(earlier)))
                yield from self._move(wall_ns, monotonic_ns)
            else:
                self._leave(
                    self.start_ns, covered_ns, dict(enumerate(map(RunningTag.combined_state, self.running)))
                )
                yield from super().clock_was_set(wall_ns, monotonic_ns, is_synchronised=is_synchronised)
                self.start_ns = wall_ns  # otherwise both parts could have the same timestamp
            is_continued |= self._rejoin(left)
            is_new = self.plan.so_far and self.start_ns == wall_ns and not is_continued
            self.opening_ns = wall_ns if is_new else None
        for running in self.running if is_long(every) else ():
            if isinstance(running, LongRunningTag):
                running.rewind(wall_ns)
            if not survives_step(running.function, every, wall_ns - old_ns):
                running.before = running.state = None
        if is_continued:  # otherwise the result of the other span stays until the next update
            yield self._batch(wall_ns, monotonic_ns, is_finished=False)

    def _continue_until(self, end_ns: int, wall_ns: int) -> None:
        self.end_ns = end_ns
        self.next_ns = self._next_ns(wall_ns)

    def _was_read_in_span_of(self, wall_ns: int, monotonic_ns: int) -> bool:
        """Return whether a late synchronisation shows that this run's values belong to the new span."""
        every = self._every
        if self.unsure_since_ns is None or not is_long(every):
            return False
        since_ns = max(self.unsure_since_ns, self.running[0].begins_ns)
        return every.bounds_ns(wall_ns, self._zone)[0] <= wall_ns - (monotonic_ns - since_ns)

    def _move(self, wall_ns: int, monotonic_ns: int) -> Iterator[Batch]:
        """Move this run's values to the span of `wall_ns`. Those of earlier runs finish the old span."""
        has_earlier_values = self._has_earlier_values
        moved = [tag.state if has_earlier_values else tag.combined_state() for tag in self.running]
        for running in self.running:
            running.state = running.first_ns = None
            running.before = running.before if has_earlier_values else None
        if has_earlier_values:
            yield self._batch(wall_ns, monotonic_ns, is_finished=True)
        self.clock_offset_ns = wall_ns - monotonic_ns
        self._start_span(wall_ns, is_partial=True)
        for running, state in zip(self.running, moved, strict=True):
            running.before = join_states(running.function, running.before, state)

    def _leave(self, start_ns: int, until_ns: int, states: Mapping[int, State]) -> None:
        """Keep a running figure, in case the clock that ends its span is wrong."""
        if self.plan.so_far and is_long(self._every):
            self._left = LeftSpan(start_ns, until_ns, states)

    def _rejoin(self, left: LeftSpan | None) -> bool:
        """Continue a running figure if the clock has returned to its span, and return whether it has."""
        every = self._every
        if left is None or every.bounds_ns(left.start_ns, self._zone)[1] != self.end_ns:
            return False
        interim = {} if self._left is None or self._left is left else self._left.states
        for column, state in left.states.items():
            running = self.running[column]
            running.before = join_states(running.function, state, interim.get(column, running.before))
            running.first_ns = None  # the history would repeat what `state` contains
        self.start_ns, self._covered_ns, self._left = left.start_ns, left.until_ns, None
        self._has_earlier_values = True
        return True

    # State

    def _resume_span(self, first: SavedTag, saved: Mapping[int, SavedTag], at: Resumption) -> None:
        if (ahead := span_ahead(first, self._every, self._zone, at)) is not None:
            self.start_ns = ahead[0]
            self._continue_until(ahead[1], at.wall_ns)
        elif first.start_ns != self.start_ns and is_interrupted(first, self._every, self._zone, at):
            if first.start_ns > self.start_ns or not self.plan.so_far:
                self._start_span(first.start_ns, is_partial=True)
                self.start_ns = first.start_ns
                self._from_history = at.from_history if self.end_ns <= at.wall_ns else ()
            else:  # a running figure of a span that is over is not published
                skipped = max(0, self._every.spans_in(self.start_ns - first.start_ns) - 1)
                for column in saved.keys() - at.from_history:
                    running = self.running[column]
                    if running.spans is None:
                        running.before = next_span_state(
                            running.function, saved[column].state, is_stale=True, skipped=skipped
                        )
        if first.start_ns != self.start_ns:
            self._leave(first.start_ns, first.until_ns, {column: tag.state for column, tag in saved.items()})

    def _resume_tag(self, column: int, tag: SharedTag, at: Resumption) -> None:
        running, saved = self.running[column], tag.saved
        if (
            tag.is_whole
            and at.cause is not Cause.TAKEOVER
            and _missed_span(saved, running.span_s, at.wall_ns)
        ):
            tag = msgspec.structs.replace(tag, is_whole=False)
        super()._resume_tag(column, tag, at)
        if saved.start_ns == self.start_ns:
            self._has_earlier_values = True
            if is_long(self._every) and saved.until_ns > at.wall_ns:
                self._covered_ns = saved.until_ns
                if not survives_step(running.function, self._every, saved.until_ns - at.wall_ns):
                    running.before = None
        elif saved.start_ns < self.start_ns and running.span_s > 1:
            # The inner span that the stop interrupted is reported now, but ended before this span.
            ended_ns = self.start_ns - int(running.span_s * NS_PER_S)
            running.spans_until_ns = max(saved.spans_until_ns, ended_ns)

    def adopt(self, old: Self, columns: Mapping[int, int]) -> None:
        """As `Group.adopt`."""
        if self.end_ns != old.end_ns:
            if not old._covered_ns or old._zone != self._zone:
                return
            self.end_ns, self.next_ns = old.end_ns, old.next_ns  # the clock is behind the span
        super().adopt(old, columns)
        self.unsure_since_ns, self._has_earlier_values = old.unsure_since_ns, old._has_earlier_values
        if (left := old._left) is not None:
            states = {column: left.states.get(before) for column, before in columns.items()}
            self._left = left._replace(states=states)


def _missed_span(saved: SavedTag, span_s: float, wall_ns: int) -> bool:
    """Return whether an inner span of this length may have ended since the last one that was saved."""
    if span_s <= 1:  # a batch can end at any time
        return True
    shortest_s = span_s if span_s <= HOUR_S else min(span_s - HOUR_S, span_s * 0.9)  # summer time, February
    shortest_ns, last_ns = int(shortest_s * NS_PER_S), saved.spans_until_ns
    return wall_ns >= (saved.start_ns if last_ns < saved.start_ns else last_ns + shortest_ns) + shortest_ns
