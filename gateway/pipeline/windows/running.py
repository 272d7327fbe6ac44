"""The runtime state of a time-window tag in its current span, and the calculation of its result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from math import isclose
from typing import Any, Final, NamedTuple

from gateway.core.aggregates.delta import (
    as_outage,
    has_open_drop,
    is_anchored,
    is_in_outage,
    may_have_dropped,
    may_have_restarted,
    proven_rise,
    without_anchor,
)
from gateway.core.aggregates.time_functions import (
    Function,
    State,
    Times,
    end_input,
    is_doubtful,
    join_backfill,
    join_states,
    next_span_state,
)
from gateway.core.clock import NS_PER_S
from gateway.core.point import Point, Value
from gateway.core.quality import (
    BAD,
    BLOCKED,
    INVALID,
    LEVEL_MASK,
    NOT_YET_READ,
    PARTIAL,
    SUBSTITUTED,
    UNCERTAIN,
    Quality,
    worst,
)
from gateway.pipeline.windows.plan import WindowTag
from gateway.pipeline.windows.sliding import SlidingWindow

PARTLY_KNOWN: Final = UNCERTAIN | PARTIAL
_NEVER_READ: Final = BAD | NOT_YET_READ
_RESULT_TIMEOUT_NS: Final = 10 * NS_PER_S  # how long after its span's end an inner result may be missing
_ADDING: Final = frozenset({"sum", "total"})
_PICKING: Final = frozenset({"first", "last", "min"})


class Estimate(NamedTuple):
    """A sum of inner spans that ends an outage from an earlier span, and what the readings prove of it."""

    total: float
    proven: float


class InnerSpans:
    """Results of inner spans, keyed by wall-clock start time. A result may be replaced by a correction."""

    def __init__(self, function: Function, span_s: float) -> None:
        """`span_s` is the length of each inner span."""
        self._function: Final = function
        self._span_s: Final = span_s
        self._results: dict[int, tuple[Value, Quality]] = {}
        self._proven: dict[int, float] = {}  # of the results that are estimates
        self._discarded_ns = -1  # the start of the last span that has left a sliding window
        self._excess = 0.0  # by which the sum of the earlier inner spans exceeds what the readings prove

    @property
    def count(self) -> int:
        """The number of results."""
        return len(self._results)

    def results(self) -> list[tuple[Value, Quality, int, float | None]]:
        """Return the value, quality, start and proven value of each result."""
        return [(*entry, at_ns, self._proven.get(at_ns)) for at_ns, entry in self._results.items()]

    def add(self, time_ns: int, value: Value, quality: Quality) -> None:
        """Store the result of the inner span that starts at `time_ns`."""
        if time_ns > self._discarded_ns:
            self._results[time_ns] = value, quality
            self._proven.pop(time_ns, None)

    def mark_estimate(self, time_ns: int, proven: Value) -> None:
        """Store the proven value of a result that has been added, unless that is None."""
        if isinstance(proven, int | float) and time_ns in self._results:
            self._proven[time_ns] = proven

    def discard_before(self, before_ns: int) -> None:
        """Discard the inner spans that started before `before_ns`."""
        self._discarded_ns = max([at for at in self._results if at < before_ns], default=self._discarded_ns)
        self._discarded_ns = min(self._discarded_ns, before_ns - 1)  # the clock may have been set back
        self._results = {time_ns: entry for time_ns, entry in self._results.items() if time_ns >= before_ns}
        self._proven = {time_ns: value for time_ns, value in self._proven.items() if time_ns >= before_ns}

    def slide(self, now_ns: int, over_ns: int) -> bool:
        """Keep the latest spans that fit into `over_ns`, and return whether none of them is missing.

        The window advances with each result. It follows the clock for batches, and if a result is overdue.
        """
        span_ns = int(self._span_s * NS_PER_S)
        if not NS_PER_S < span_ns <= over_ns:
            self.discard_before(now_ns - over_ns)
            return True
        count, margin_ns = over_ns // span_ns, span_ns // 2  # days and months differ in length
        timeout_ns = _RESULT_TIMEOUT_NS if span_ns < 86_400 * NS_PER_S else span_ns // 12
        latest_ns = self.until_ns
        if not 0 <= now_ns - latest_ns <= 2 * span_ns + min(timeout_ns, margin_ns):
            latest_ns = now_ns - span_ns - margin_ns
        self.discard_before(latest_ns - (count - 1) * span_ns - margin_ns)
        return len(self._results) >= count

    @property
    def until_ns(self) -> int:
        """The start of the latest inner span, or -1 if there is none."""
        return max(self._results, default=-1)

    @property
    def are_complete(self) -> bool:
        """Whether every inner span is complete and good."""
        return not any(quality for _, quality in self._results.values())

    def state(self) -> State:
        """Return the aggregate state. Each inner span counts once, even if it is partial."""
        return self._state_of(self._usable())

    def proven(self, tag: WindowTag, before: State, start_ns: int) -> float | None:
        """Return what the readings prove for the outer span from `start_ns`, or None if that is its result.

        `before` is the state of its earlier inner spans. In a sum, only the first result can contain the
        increase of an outage that began earlier, and the estimates that follow it at once, while a backlog
        arrives. The share of the outer span stays in the first.
        """
        if self._excess:
            total = self._result(tag, before, self._usable())
            return None if total is None else total - self._excess
        if not self._proven or tag.function not in _ADDING | _PICKING:
            return None
        usable = self._usable()
        proven = {time_ns: value for time_ns, value in self._proven.items() if time_ns in usable}
        if proven and tag.function in _ADDING:
            first_ns, value = next(iter(usable.items()))
            if first_ns not in proven or before not in (None, self._function.empty):
                return None
            own, missed = proven[first_ns], max(0, round((first_ns - start_ns) / NS_PER_S / self._span_s))
            leading = {first_ns: own + missed * min(own, (value - own) / (missed + 1), key=abs)}
            for earlier_ns, time_ns in pairwise(usable):
                if time_ns not in proven or round((time_ns - earlier_ns) / NS_PER_S / self._span_s) > 1:
                    break
                leading[time_ns] = proven[time_ns]
            proven = leading
        return self._result(tag, before, usable | proven) if proven else None

    def estimate(self, tag: WindowTag, before: State, start_ns: int) -> Estimate | None:
        """Return what a snapshot needs, because its state does not show the single inner spans."""
        if tag.function not in _ADDING:
            return None
        total, proven = self._result(tag, before, self._usable()), self.proven(tag, before, start_ns)
        return None if total is None or proven is None else Estimate(total, proven)

    def resume(self, tag: WindowTag, before: State, estimate: Estimate | None) -> None:
        """Apply an `estimate` to the state `before` that has replaced inner spans, if it has the same sum."""
        self._excess = 0.0
        total = None if estimate is None else self._result(tag, before, self._usable())
        if estimate is not None and total is not None and isclose(total, estimate.total):
            self._excess = total - estimate.proven

    def _result(self, tag: WindowTag, before: State, usable: Mapping[int, Any]) -> float | None:
        state = join_states(self._function, before, self._state_of(usable))
        return None if state is None else self._function.result(state, tag.argument)

    def _usable(self) -> dict[int, Any]:
        return {
            time_ns: value
            for time_ns, (value, quality) in sorted(self._results.items())
            if not quality & LEVEL_MASK or quality == PARTLY_KNOWN
        }

    def _state_of(self, usable: Mapping[int, Any]) -> State:
        if not usable:
            return None if self._results else self._function.empty
        values = list(usable.values())
        begins = [time_ns / NS_PER_S for time_ns in usable]
        return self._function.of(values, Times([self._span_s] * len(values), begins), values)


def result(
    tag: WindowTag,
    point: Point,
    function: Function,
    state: State,
    quality: Quality,
    *,
    is_whole: bool,
    steps: int = 1,
) -> tuple[Value, Quality]:
    """Return a tag's value and quality.

    `quality` is the latest input quality, which explains a missing result. `steps` are those of `over`.
    """
    value = None if state is None else function.result(state, tag.argument)
    if value is None:
        return None, worst(BAD, quality) if quality else BAD | INVALID
    is_whole = is_whole and not is_doubtful(function, state)
    is_whole = is_whole and not (tag.function == "delta" and may_have_restarted(state, steps))
    if isinstance(value, bool):
        if not value:
            return False, 0  # false regardless of any gaps
        value = is_whole  # with gaps, it is unknown whether it was true throughout
    return tag.coerce(point, value, 0 if is_whole else PARTLY_KNOWN)


def proven_value(tag: WindowTag, state: State, steps: int = 1) -> float | None:
    """Return what the readings prove if the partial result of a state is an estimate, or else None."""
    if tag.function != "delta" or state is None or not (tag.may_fall or is_doubtful(tag.aggregate, state)):
        return None
    return proven_rise(state, steps)


class SpanProgress(NamedTuple):
    """A tag's progress in its span, usually the same for all tags of a group. See `RunningTag`."""

    begins_ns: int = 0
    is_partial: bool = False
    unknown_from_ns: int | None = None
    known_from_ns: int | None = None
    first_ns: int | None = None
    quality: Quality = _NEVER_READ


class RunningTag:
    """The state of an `every` or `while` tag over ordinary readings.

    Times are monotonic unless stated otherwise.

    There may be 100,000 instances, so fields that only other tags need are in `LongRunningTag`.
    """

    __slots__ = (*SpanProgress._fields, "before", "function", "state", "tag")

    begins_ns: int  # start of the span; earlier values belong to another span
    is_partial: bool
    unknown_from_ns: int | None  # wall-clock end of what `before` covers; None means the start of the span
    known_from_ns: int | None  # time of the first value after that; None if nothing is missing before it
    first_ns: int | None  # timestamp of the first value, until the history is queried for the time before
    quality: Quality  # latest input quality

    spans: InnerSpans | None = None
    spans_until_ns: int = -1  # inner spans that start up to this time are included in `before`
    sliding: SlidingWindow | None = None
    partials: tuple[bool, ...] = ()  # whether each step of `over` is partial, newest last
    lacks_spans: bool = False  # an `over` window has fewer inner spans than fit into it
    span_s: float = 0.0  # as for `InnerSpans`; 0 if the inputs are not span results

    def __init__(
        self,
        tag: WindowTag,
        *,
        standing: SpanProgress = SpanProgress(),  # noqa: B008 - it is frozen
        before: State = None,
        state: State = None,
    ) -> None:
        self.tag = tag
        self.function = tag.aggregate
        self.before = before  # what precedes `state`: from the previous span, another run, or the history
        self.state = state
        (self.begins_ns, self.is_partial, self.unknown_from_ns,
         self.known_from_ns, self.first_ns, self.quality) = standing  # fmt: skip

    def adopt(self, old: RunningTag) -> None:
        """Carry over the state of `old` after a reload."""
        self.begins_ns, self.before, self.state, self.is_partial = (
            old.begins_ns,
            old.before,
            old.state,
            old.is_partial,
        )
        self.unknown_from_ns, self.known_from_ns = old.unknown_from_ns, old.known_from_ns
        self.first_ns, self.quality = old.first_ns, old.quality

    def start_span(self, begins_ns: int, *, is_partial: bool = False, skipped: int = 0) -> None:
        """Start a span, after `skipped` others. A counter continues from its last value."""
        before = None
        if self.function.carry is not None and self.spans is None:
            before = next_span_state(
                self.function,
                self.combined_state(),
                is_stale=bool(self.quality & LEVEL_MASK),
                skipped=skipped,
            )
        self.begins_ns, self.is_partial = begins_ns, is_partial
        self.unknown_from_ns, self.before, self.state = None, before, None
        if self._has_value_at(begins_ns):
            self.known_from_ns = self.first_ns = None

    @property
    def bridges_gaps(self) -> bool:
        """Whether it is a `delta` whose state shows if the reading at its start is known."""
        before = self.before if self.tag.function == "delta" else None
        return before is not None and (is_anchored(before) or is_in_outage(before))

    def mark_gap(self) -> None:
        """Record that the input was unknown for a while, after the values that have been added."""
        self.is_partial = self.is_partial or not self.bridges_gaps or has_open_drop(self.combined_state())

    def prepare_to_save(self) -> None:
        """Make the state itself show that a `delta` is partial, because `is_partial` is not saved."""
        if self.is_partial and self.bridges_gaps:
            self.before = without_anchor(self.before)

    def proven(self, start_ns: int, *, is_early: bool = False) -> float | None:
        """Return `proven_value` for a partial `result` or `early_result` from a wall-clock time."""
        if self.spans is not None and self.tag.function != "delta":
            return self.spans.proven(self.tag, join_states(self.function, self.before, self.state), start_ns)
        if self.sliding is None:
            return proven_value(self.tag, self.combined_state())
        is_growing = is_early and self.sliding.length < len(self.partials)
        state = join_states(self.function, self.sliding.all(), self.state if is_growing else None)
        return proven_value(self.tag, state, len(self.partials))

    def change_input(self) -> None:
        """Make the span partial, and leave out a counter's step to its next reading."""
        self.is_partial = True
        if self.state is None:
            self.before = end_input(self.function, self.before)
        else:
            self.state = end_input(self.function, self.state)

    def _has_value_at(self, now_ns: int) -> bool:
        """Return whether the first value had arrived by `now_ns`.

        It can arrive before an earlier span is closed.
        """
        return self.known_from_ns is None or self.known_from_ns <= now_ns

    def reset_sliding(self) -> None:
        """Discard the contents of the sliding window, if there is one."""

    def record_first_value(self, now_ns: int, time_ns: int) -> None:
        """Record the arrival of the first input value. `time_ns` is its timestamp in the history."""
        if now_ns > self.begins_ns:
            self.known_from_ns, self.first_ns = now_ns, time_ns
            if self.sliding is not None and not self.sliding.is_followed:
                self.reset_sliding()

    def merge_state(self, state: tuple[Any, ...]) -> None:
        """Merge the state of newer values into the current state."""
        before = self.state
        self.state = state if before is None else self.function.join(before, state)

    def end_outage(self) -> None:
        """Separate the state before an outage from what follows, so that `merge_outage_state` can insert
        values in
        between.
        """
        if self.sliding is None and self.function.is_ordered:
            self.before, self.state = join_states(self.function, self.before, self.state), None

    def end_backlog(self, since_ns: int) -> None:
        """Record that the steps of a `delta` so far are of buffered readings from `since_ns` on."""
        if self.tag.function != "delta" or self.state is None:
            return
        if self.sliding is None:
            self.before, self.state = as_outage(self.combined_state()), None
        elif since_ns < self.begins_ns:  # a join keeps only the gap of the oldest step
            state = join_states(self.function, self.sliding.all(), self.state)
            self.state = as_outage(state, self.sliding.length)
            self.reset_sliding()
        else:
            self.state = as_outage(self.state)

    def merge_outage_state(self, state: State) -> None:
        """Add what happened during the latest outage."""
        if self.sliding is not None:
            self.is_partial = True  # it stays in the window for longer than it should
            if self.function.is_ordered:
                return
        self.state = join_states(self.function, state, self.state)

    def add_inner_span(self, time_ns: int, value: Value, quality: Quality, proven: Value = None) -> None:
        """Add the result of an inner span that started at the wall-clock time `time_ns`."""
        value = self.tag.inner_value(value, proven)
        self.quality = quality
        if self.spans is not None and time_ns > self.spans_until_ns:
            self.spans.add(time_ns, value, quality)
            self.spans.mark_estimate(time_ns, proven)

    def slide(self, until_ns: int) -> None:
        """Advance an `over` window by one completed step."""

    def fill(self, states: Sequence[State], are_whole: Sequence[bool], *, keeps_apart: bool = False) -> None:
        """Add the history before the first value.

        For `over` there is one state per step, the last ending at that value. With `keeps_apart`,
        `state` still has only the values of this run afterwards.
        """
        older = join_backfill(self.function, self.before, states[-1])
        if self.function.is_ordered or keeps_apart:  # stored events may still be inserted in between
            self.before = older
        else:
            self.before, self.state = None, join_states(self.function, older, self.state)
        if are_whole[-1]:
            self.known_from_ns = None
        elif self.bridges_gaps:  # the place of the gap is unknown
            self.is_partial |= has_open_drop(older) or may_have_dropped(states[-1])

    def combined_state(self) -> State:
        """Return the combined state of the whole span so far."""
        state = join_states(self.function, self.before, self.state)
        return state if self.spans is None else join_states(self.function, state, self.spans.state())

    def early_result(self, point: Point) -> tuple[Value, Quality]:
        """Return the result of `over` between two steps.

        A window that is not yet full includes the current step.
        """
        if self.sliding is None or self.sliding.length == len(self.partials):
            return self.result(point)
        state = join_states(self.function, self.sliding.all(), self.state)
        return result(self.tag, point, self.function, state, self.quality, is_whole=False)

    def result(self, point: Point) -> tuple[Value, Quality]:
        """Return the value and quality for the current state."""
        if self.sliding is not None:
            state, is_whole = self.sliding.all(), not any(self.partials)
        elif self.bridges_gaps:
            state, is_whole = self.combined_state(), not (self.is_partial or self.quality & LEVEL_MASK)
        else:
            state, is_whole = self.combined_state(), not self.is_partial and self.known_from_ns is None
            is_whole = is_whole and (self.spans is None or self.spans.are_complete) and not any(self.partials)
            is_whole = is_whole and not self.lacks_spans
            if state is None and self.span_s > 1 and not self.quality:
                return None, _NEVER_READ  # its first inner span has not ended
        steps = 1 if self.sliding is None else len(self.partials)
        return result(self.tag, point, self.function, state, self.quality, is_whole=is_whole, steps=steps)


class LongRunningTag(RunningTag):
    """The state of an `over` tag, or of a tag whose inputs are results of whole spans."""

    __slots__ = ("lacks_spans", "partials", "sliding", "span_s", "spans", "spans_until_ns")

    def __init__(self, tag: WindowTag, *, slides: int, span_s: float) -> None:
        """`slides` is the number of steps in an `over` window."""
        super().__init__(tag)
        self.spans = InnerSpans(self.function, span_s) if span_s else None
        self.spans_until_ns = -1
        self.sliding = SlidingWindow(self.function, slides) if slides and not span_s else None
        self.partials = (True,) * slides
        self.span_s, self.lacks_spans = span_s, False

    def adopt(self, old: RunningTag) -> None:
        """Carry over the state of `old` after a reload."""
        super().adopt(old)
        self.spans, self.spans_until_ns = old.spans, old.spans_until_ns
        self.sliding, self.partials = old.sliding, old.partials

    def start_span(self, begins_ns: int, *, is_partial: bool = False, skipped: int = 0) -> None:
        """As `RunningTag.start_span`."""
        super().start_span(begins_ns, is_partial=is_partial, skipped=skipped)
        if self.spans is not None:
            # An inner span that is reported again does not belong to the new span.
            self.spans_until_ns = max(self.spans_until_ns, self.spans.until_ns)
            self.spans = InnerSpans(self.function, self.span_s)
            self.is_partial |= bool(self.quality & (SUBSTITUTED | BLOCKED))  # an override hides spans

    def change_input(self) -> None:
        """As `RunningTag.change_input`. With `over`, the `delta` of inner spans starts again."""
        if self.spans is not None and self.tag.function == "delta":
            self.before = None if self.partials else self.combined_state()
            self.spans_until_ns = max(self.spans_until_ns, self.spans.until_ns)
            self.spans = InnerSpans(self.function, self.span_s)
        super().change_input()

    def rewind(self, wall_ns: int) -> None:
        """Accept inner spans whose times repeat earlier ones, because the clock was set back to `wall_ns`."""
        if self.spans is not None and wall_ns <= max(self.spans_until_ns, self.spans.until_ns):
            self.before, self.spans = self.combined_state(), InnerSpans(self.function, self.span_s)
            self.spans_until_ns = -1

    def reset_sliding(self) -> None:
        """As `RunningTag.reset_sliding`."""
        if self.sliding is not None:
            self.sliding = SlidingWindow(self.function, len(self.partials))
            self.partials = (True,) * len(self.partials)

    def slide(self, until_ns: int) -> None:
        """As `RunningTag.slide`."""
        if self.partials:
            self.partials = (*self.partials[1:], self.is_partial or self.known_from_ns is not None)
            self.is_partial = False
            if self._has_value_at(until_ns):
                self.known_from_ns = None
        if self.sliding is not None:
            self.sliding.add(self.state)
            self.state = next_span_state(self.function, self.state, is_stale=bool(self.quality & LEVEL_MASK))

    def fill(self, states: Sequence[State], are_whole: Sequence[bool], *, keeps_apart: bool = False) -> None:
        """As `RunningTag.fill`."""
        if self.sliding is None:
            super().fill(states, are_whole, keeps_apart=keeps_apart)
            return
        if self.sliding.is_followed:
            return
        *older, head = states
        *were_whole, is_whole = are_whole
        if not self.sliding.length:  # the step with the first value is not complete
            self.state = join_states(self.function, head, self.state)
            for state in older:
                self.sliding.add(state)
            self._append_partials([not was_whole for was_whole in were_whole])
        else:
            recent_partials = self.partials[-self.sliding.length :]
            self.sliding.prepend(older, head)
            self._append_partials(
                [*(not was_whole for was_whole in were_whole), not is_whole, *recent_partials[1:]]
            )
            return
        if is_whole:
            self.known_from_ns = None

    def _append_partials(self, newest: Sequence[bool]) -> None:
        self.partials = (*self.partials, *newest)[-len(self.partials) :]


def running_tag(tag: WindowTag, *, slides: int, span_s: float) -> RunningTag:
    """Create the state object for a tag. `span_s` is 0 if its inputs are not span results."""
    return LongRunningTag(tag, slides=slides, span_s=span_s) if slides or span_s else RunningTag(tag)
