"""Continues the spans of a group from earlier state: the history, a reload or a restart.

The part of a span before its tags' first values is filled from the history.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial

from gateway.core.aggregates.delta import has_open_jump, outdated_rise, starts_below
from gateway.core.aggregates.time_functions import State, end_input, next_span_state, upgrade_state
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.quality import LEVEL_MASK
from gateway.pipeline.flow.calculated.virtual_plan import StateKey
from gateway.pipeline.windows.clock_steps import is_long, saved_level, span_ahead, survives_step
from gateway.pipeline.windows.missing import BackfillRequest, MissingTag, TagHistory
from gateway.pipeline.windows.packed_tags import RunningTags
from gateway.pipeline.windows.partner_state import Adoption, SharedTag
from gateway.pipeline.windows.past_state import Past, Steps
from gateway.pipeline.windows.plan import WindowGroup
from gateway.pipeline.windows.running import LongRunningTag, RunningTag
from gateway.pipeline.windows.saved import (
    NEVER_NS,
    SavedJump,
    SavedPackedGroup,
    SavedTag,
    group_result,
    interrupted_start,
    last_results,
    republish_batch,
)
from gateway.pipeline.windows.stepped_cycle import SteppedCycle


class SpanGroup(SteppedCycle):
    """Tags with the same `every`, `over` or `while`. See `SpanCycle` for their normal operation."""

    _followed: frozenset[int] = frozenset()  # columns with a partner's state, which a backfill would double

    # Backfill

    def missing(self) -> Iterator[BackfillRequest]:
        """Yield each time range that is missing before the tags' first values, once."""
        return find_gaps(
            self.plan,
            self.tags,
            start_ns=self.start_ns,
            slides=self._slides,
            fill=partial(self._fill, self.start_ns),
        )

    def _fill(self, start_ns: int, steps: range, history: Mapping[int, TagHistory]) -> None:
        if self.plan.every is not None and start_ns != self.start_ns:
            return  # the span has already ended
        history = {column: stored for column, stored in history.items() if column not in self._followed}
        fill_gap(self.tags, steps, history, keeps_apart=self.unsure_since_ns is not None)
        self._has_earlier_values |= any(any(stored.known_ns) for stored in history.values())
        self.has_early_result = bool(self.plan.over_ns)
        self.pack()

    # Redundant pairs

    def shared(self, column: int, saved: SavedTag) -> SharedTag:
        """Return a tag's saved state, with what the partner needs to know about it."""
        running = self.running[column]
        is_reading = running.spans is not None or not running.quality & LEVEL_MASK
        is_whole = is_reading and not running.is_partial and running.known_from_ns is None
        return SharedTag(
            saved, is_whole and (running.spans is None or running.spans.are_complete), is_reading
        )

    def follow_condition(self, start_ns: int, wall_ns: int) -> None:
        """Take the start of a `while` span from the partner, or its end if the condition is unknown here."""
        if start_ns == self.start_ns:
            return
        if self._is_true is not None:
            last = self._results.of(0)
            if NEVER_NS not in {start_ns, self.start_ns} and (last is None or last.start_ns < start_ns):
                self.start_ns = start_ns
        elif start_ns == NEVER_NS:
            self.start_ns = self.end_ns = self.next_ns = NEVER_NS
        else:
            self.start_span(wall_ns, is_partial=True)
            self.start_ns = start_ns

    def continue_from(self, adoptions: Mapping[int, Adoption], wall_ns: int) -> None:
        """Replace the states of the current span, by column."""
        self._followed = self._followed.union(adoptions)
        self._has_earlier_values = True
        for column, (state, is_whole, spans_until_ns) in adoptions.items():
            running = self.running[column]
            estimate = running.estimated_sum(self.start_ns)
            running.before, running.state, running.is_partial = state, None, not is_whole
            running.unknown_from_ns, running.known_from_ns, running.first_ns = wall_ns, None, None
            if running.spans is not None:
                running.spans_until_ns = spans_until_ns
                running.spans.discard_before(spans_until_ns + 1)
                running.resume_estimate(estimate)

    def lacks_past(self, column: int) -> bool:
        """Return whether an `over` window has a gap that the partner's may not have."""
        running = self.running[column]
        return running.sliding is not None and (any(running.partials) or bool(running.quality & LEVEL_MASK))

    def past(self, column: int, key: StateKey) -> Past:
        """Return the contents of an `over` window."""
        running = self.running[column]
        if running.sliding is None:
            return Past(key)
        return Past(key, Steps(self.start_ns, running.state, *running.sliding.export(), running.partials))

    def follow_past(self, column: int, past: Past) -> None:
        """Take the partner's finished steps if they have fewer gaps. Without readings, take all of them."""
        running, steps = self.running[column], past.steps
        if steps is None or running.sliding is None or steps.start_ns != self.start_ns:
            return
        is_reading, function = not running.quality & LEVEL_MASK, running.function
        if is_reading and sum(steps.partials) >= sum(running.partials):
            return
        newer = [upgrade_state(function, state) for state in steps.newer]
        if not is_reading:
            running.state, running.is_partial = upgrade_state(function, steps.current), True
        elif running.tag.function == "delta" and newer and _starts_below(running.state, newer[-1]):
            newer[-1] = end_input(function, newer[-1])  # an earlier scan would look like a reset
        running.sliding.follow([upgrade_state(function, state) for state in steps.older], newer)
        running.partials = steps.partials

    # Reloads and restarts

    def start_from_held_values(self) -> None:
        """After a reload, start new tags from the values that their sources already hold."""
        for running in self.running if self.plan.condition is None else ():
            for source in self.sources:
                if source.layout is self.plan.sources[running.tag.source] and source.rows:
                    from_ns = source.rows[0].from_ns
                    running.record_first_value(from_ns, from_ns + self.clock_offset_ns)

    def adopt(self, old: SpanGroup, columns: Mapping[int, int]) -> None:
        """Carry over unchanged tags after a reload. `columns` maps new columns to those in `old`."""
        if self.plan.condition is not None:
            self.start_ns, self.end_ns, self._is_true = old.start_ns, old.end_ns, old._is_true
            self._known_ns = old._known_ns
            self.next_ns = self._next_ns(self.next_ns) if self.next_ns != NEVER_NS else old.next_ns
        elif self.plan.every is not None and self.end_ns != old.end_ns:
            if not old._covered_ns or old._zone != self._zone:
                return
            self.end_ns, self.next_ns = old.end_ns, old.next_ns  # the clock is behind the span
        self.start_ns, self.unsure_since_ns = old.start_ns, old.unsure_since_ns
        self._covered_ns, self._has_earlier_values = old._covered_ns, old._has_earlier_values
        self._followed = frozenset(column for column, before in columns.items() if before in old._followed)
        if (left := old._left) is not None:
            states = {column: left.states.get(before) for column, before in columns.items()}
            self._left = left._replace(states=states)
        if self.plan.over_ns:  # a new layout has no values yet
            self.has_early_result = old.has_early_result or self.plan.layout is not old.plan.layout
        for column, before in columns.items():
            running, other = self.running[column], old.running[before]
            running.begins_ns = other.begins_ns
            running.adopt(other)
            if (published := old._results.of(before)) is not None:
                self._results.inherited[column] = published

    def mark_partial(self, column: int) -> None:
        """Mark the current span of one tag as partial."""
        self.running[column].is_partial = True

    def change_inputs(self, columns: Collection[int], _wall_ns: int) -> None:
        """Continue the spans of tags whose inputs have changed, as partial and without the step."""
        for column in columns:
            self.running[column].change_input()
        if (left := self._left) is not None:
            ended = {at: end_input(self.running[at].function, left.states.get(at)) for at in columns}
            self._left = left._replace(states={**left.states, **ended})

    def packed_state(self, monotonic_ns: int, names: int) -> SavedPackedGroup | None:
        """Return the state to save, like `counts`, without unpacking the tags.

        Return None if they are not packed.
        """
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
            told=group_result(self._results.last, self._results.inherited, len(self.plan.tags)),
        )

    def states_to_save(self, monotonic_ns: int) -> Iterator[SavedTag]:
        """Yield the state of each tag to save. All values up to `monotonic_ns` must have been aggregated."""
        if self.plan.over_ns:
            return
        for column, running in enumerate(self.running):
            running.prepare_to_save()
            until_ns = running.spans_until_ns if running.spans is None else running.spans.until_ns
            yield SavedTag(
                tag=self.plan.layout.points[column].tag,
                text=running.tag.text,
                start_ns=self.start_ns,
                until_ns=max(self._covered_ns, monotonic_ns + self.clock_offset_ns),
                spans_until_ns=max(until_ns, running.spans_until_ns),
                state=running.combined_state(),
                told=self._results.of(column),
            )

    def open_jumps(self) -> Iterator[SavedJump]:
        """Yield what the counters of an `over` window must remember across a restart."""
        for running, key in zip(self.running, self.plan.state_keys(), strict=True):
            if running.tag.function == "delta" and running.state and has_open_jump(running.state):
                names = key.identity, key.signature, key.origin
                yield SavedJump(self.plan.identity, names, outdated_rise(running.state))

    def restore_jumps(self, jumps: Mapping[tuple[str, str, str, str], State]) -> None:
        """Continue from `open_jumps`, given by device and key."""
        for running, key in zip(self.running, self.plan.state_keys(), strict=True):
            running.state = jumps.get((self.plan.identity, key.identity, key.signature, key.origin))

    def restore(
        self,
        saved_tags: Mapping[int, SavedTag],
        wall_ns: int,
        monotonic_ns: int,
        *,
        stopped_ns: int,
        from_history: Collection[int],
        is_synchronised: bool,
    ) -> Batch | None:
        """Continue from the saved tags, by column, and return their last results.

        A span that has ended in the meantime is due at once. `stopped_ns` is as for `interrupted_start`.
        `from_history` are the columns for which the history has more than was saved.
        """
        self._results.inherited = last_results(
            saved_tags, self.plan.every, self._zone, stopped_ns=min(stopped_ns, wall_ns)
        )
        if self.plan.condition is not None and saved_tags:
            start_ns = next(iter(saved_tags.values())).start_ns
            if start_ns != NEVER_NS:
                self.start_span(start_ns, is_partial=True)
        saved_ns = interrupted_start(
            saved_tags, self.plan.every, self._zone, stopped_ns=stopped_ns, wall_ns=wall_ns
        )
        self.unsure_since_ns = None if is_synchronised else monotonic_ns
        ahead = span_ahead(
            saved_tags,
            self.plan.every,
            self._zone,
            stopped_ns=stopped_ns,
            wall_ns=wall_ns,
            is_synchronised=is_synchronised,
        )
        if ahead is not None:
            self.start_ns = ahead[0]
            self._continue_until(ahead[1], wall_ns)
        elif saved_ns is not None and saved_ns != self.start_ns:
            if saved_ns > self.start_ns or not self.plan.so_far:
                self.start_span(saved_ns, is_partial=True)
                self.start_ns = saved_ns
                self._from_history = from_history if self.end_ns <= wall_ns else ()
            else:
                assert self.plan.every is not None
                skipped = max(0, self.plan.every.spans_in(self.start_ns - saved_ns) - 1)
                for column in saved_tags.keys() - from_history:
                    running = self.running[column]
                    if running.spans is None:
                        running.before = next_span_state(
                            running.function, saved_tags[column].state, is_stale=True, skipped=skipped
                        )
        for column, saved in saved_tags.items():
            until_ns = stopped_ns if column in from_history else 0
            self._restore_tag(self.running[column], saved, wall_ns, monotonic_ns, recorded_until_ns=until_ns)
        first = next(iter(saved_tags.values()), None)
        if first is not None and first.start_ns != self.start_ns:
            self._leave(first.start_ns, first.until_ns, {at: tag.state for at, tag in saved_tags.items()})
        return (
            None
            if self.plan.so_far
            else republish_batch(self.plan.layout, self._results.inherited, wall_ns, monotonic_ns)
        )

    def _restore_tag(
        self, running: RunningTag, saved: SavedTag, wall_ns: int, monotonic_ns: int, *, recorded_until_ns: int
    ) -> None:
        if isinstance(running, LongRunningTag):
            running.spans_until_ns = saved.spans_until_ns
            if self.plan.every is not None and saved.start_ns < self.start_ns and running.span_s > 1:
                # The inner span that the stop interrupted is reported now, but ended before this span.
                ended_ns = self.start_ns - int(running.span_s * NS_PER_S)
                running.spans_until_ns = max(saved.spans_until_ns, ended_ns)
        if saved.start_ns == self.start_ns and self.start_ns != NEVER_NS:
            running.before, running.unknown_from_ns = saved.state, saved.until_ns
            running.known_from_ns = monotonic_ns  # a lower bound: the span may end without a value
            # A `while` span may have ended in the meantime.
            running.is_partial = running.spans is not None or self.plan.condition is not None
            self._has_earlier_values = True
            if is_long(self.plan.every) and saved.until_ns > wall_ns:
                self._covered_ns = saved.until_ns
                if not survives_step(running.function, self.plan.every, saved.until_ns - wall_ns):
                    running.before = None
        elif running.before is None and running.spans is None:
            running.before = saved_level(running.function, saved, recorded_until_ns=recorded_until_ns)


def _starts_below(rise: State, earlier: State) -> bool:
    """Return whether a counter's rise may start below the end of an earlier one."""
    return earlier is not None and (rise is None or starts_below(rise, earlier))


def find_gaps(
    plan: WindowGroup,
    running: RunningTags,
    *,
    start_ns: int,
    slides: int,
    fill: Callable[[range, Mapping[int, TagHistory]], None],
) -> Iterator[BackfillRequest]:
    """Yield a request for each new gap. `fill` receives the start times of its steps, and its history."""
    firsts = running.pop_new_columns()
    for (to_ns, unknown_from_ns), columns in firsts.items() if plan.condition is None else ():
        from_ns, step_ns, span_ns = unknown_from_ns or start_ns, 0, start_ns
        if plan.over_ns:
            step_ns = plan.step_ns
            from_ns = span_ns = (to_ns // step_ns + 1) * step_ns - slides * step_ns
        if from_ns < to_ns:
            tags = [(column, plan.tags[column]) for column in columns]
            yield BackfillRequest(
                [MissingTag(column, plan.sources[tag.source], tag.column, tag.function)
                 for column, tag in tags],
                from_ns=from_ns,
                to_ns=to_ns,
                step_ns=step_ns,
                span_ns=span_ns,
                put=partial(fill, range(from_ns, to_ns, step_ns or to_ns - from_ns)),
            )  # fmt: skip


def fill_gap(
    running: RunningTags, steps: range, history: Mapping[int, TagHistory], *, keeps_apart: bool
) -> None:
    """Add the history of a gap to the tags, as in `RunningTag.fill`."""
    lengths = [min(steps.step, steps.stop - at_ns) for at_ns in steps]
    for column, stored in history.items():
        are_whole = [known_ns >= length for known_ns, length in zip(stored.known_ns, lengths, strict=True)]
        running.unpacked_tags[column].fill(stored.states, are_whole, keeps_apart=keeps_apart)
