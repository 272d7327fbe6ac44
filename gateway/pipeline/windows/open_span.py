"""The state of a tag in a span that stays open for late values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from gateway.core.aggregates.delta import (
    corrected_rise,
    has_open_drop,
    is_anchored,
    may_have_dropped,
)
from gateway.core.aggregates.time_functions import (
    TAG_FUNCTIONS,
    State,
    join_backfill,
    join_states,
)
from gateway.core.point import Point
from gateway.core.quality import GOOD, Quality
from gateway.core.samples import Sample
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.journal.buckets import Spans, Track
from gateway.pipeline.journal.span_summary import is_usable
from gateway.pipeline.windows.plan import WindowTag
from gateway.pipeline.windows.running import InnerSpans, proven_value, result


class ReadingValues:
    """The span state for ordinary readings, each of which is valid until the next."""

    def __init__(
        self,
        tag: WindowTag,
        point: Point,
        start_ns: int,
        end_ns: int,
        *,
        holds_ns: int,
        held: Sample | None,
        after_ns: int,
    ) -> None:
        """`after_ns` is the time of the last value before the latest outage. Older events cannot fill it."""
        self._after_ns: Final = min(after_ns, start_ns)
        self._spans: Final = Spans(start_ns, end_ns, end_ns - start_ns)
        self._track: Final = Track(self._spans, point, (tag.function,), rule=tag.rule)
        self._holds_ns: Final = holds_ns
        self._tag: Final = tag
        self._has_marked = False  # it counts a value that is not good
        if held is not None:
            self._track.start(self._counted(held))

    def _counted(self, sample: Sample) -> Sample:
        if not sample.quality or not self._tag.counts_marked(sample.quality):
            return sample
        self._has_marked |= sample.time_ns < self._spans.to_ns
        return replace(sample, quality=GOOD)

    def add_sample(self, sample: Sample) -> None:
        """Add a value, which holds from its time unless a newer one is known."""
        current, spans = self._track.held, self._spans
        if sample.time_ns < self._after_ns:
            return
        if current is not None and min(current.time_ns, sample.time_ns) >= spans.to_ns:
            return
        if current is not None and self._holds_ns and sample.time_ns - current.time_ns > self._holds_ns:
            self._track.hold_until(current.time_ns + self._holds_ns)
        self._track.add_sample(self._counted(sample))

    def count(self, sample: Sample) -> None:
        """Add a value that never was in effect."""
        self._track.add_without_duration(sample)

    def state(self, until_ns: int) -> tuple[State, int]:
        """Return the state up to a time, and the number of ns without data."""
        current, until_ns = self._track.held, min(until_ns, self._spans.to_ns)
        fresh_ns = current.time_ns + self._holds_ns if current is not None and self._holds_ns else until_ns
        summary = self._track.summary(0, min(until_ns, fresh_ns))
        known_ns = summary.number_ns if isinstance(summary.held, float) else summary.good_ns  # without NaN
        return summary.states[0], until_ns - self._spans.from_ns - (0 if self._has_marked else known_ns)

    @property
    def final_gap_ns(self) -> int:
        """As `Track.final_gap_ns`."""
        return self._track.final_gap_ns

    def has_gap_before(self, time_ns: int) -> bool:
        """Return whether a value at this time follows a gap within the span."""
        current = self._track.held
        if not self._spans.from_ns <= time_ns < self._spans.to_ns:
            return False
        if current is None:
            return True
        if is_usable(current):
            return 0 < self._holds_ns < time_ns - current.time_ns
        return time_ns > current.time_ns

    def is_known_at_end(self) -> bool:
        """Return whether a good value held at the end of the span."""
        current, end_ns = self._track.held, self._spans.to_ns
        if current is None or current.time_ns >= end_ns:
            return self._track.is_covered(1)
        return is_usable(current) and not 0 < self._holds_ns < end_ns - current.time_ns


class OpenSpan:
    """One tag in one span. `values` are its readings, or the results of its inner spans."""

    def __init__(self, function: str, values: ReadingValues | InnerSpans, *, is_partial: bool) -> None:
        self._function: Final = TAG_FUNCTIONS[function]
        self._is_delta: Final = function == "delta"
        self._checked_ns = -1  # the end of the last gap that `check_gap` has seen
        self.values = values
        self.is_partial = is_partial  # for a reason that `values` does not show
        self.carried: State = None  # from the previous span
        self.before: State = None  # from a previous run, a partner or the history
        self.is_replaced = False  # `before` contains what was carried
        self.unknown_from_ns = 0  # end of the time that `before` covers
        self.partner_ns = 0  # up to this time, the partner's published result has counted the input
        self.filled_ns = 0  # time covered by the history
        # the amount, the jumps and `is_in_gap` of each correction of summed meters
        self.corrections: Sequence[tuple[float, int, bool]] = ()
        self.published: ValueAndQuality | None = None

    def check_gap(self, time_ns: int) -> None:
        """Make a `delta` partial if its next value follows a drop and a gap. See `has_open_drop`."""
        if not self._is_delta or time_ns == self._checked_ns:  # a sum's own correction precedes its value
            return
        if isinstance(self.values, ReadingValues) and self.values.has_gap_before(time_ns):
            self._checked_ns = time_ns
            self.is_partial = self.is_partial or has_open_drop(self.state(time_ns)[0])

    def fill(self, stored: State, *, known_ns: int, length_ns: int) -> None:
        """Add the history before the first value. It has values for `known_ns` of its `length_ns`."""
        self.before, self.filled_ns = join_backfill(self._function, self.before, stored), known_ns
        if self._is_delta and known_ns < length_ns:  # the place of the gap is unknown
            older = join_states(self._function, self.carried, self.before)
            self.is_partial |= has_open_drop(older) or may_have_dropped(stored)

    def state(self, until_ns: int) -> tuple[State, bool]:
        """Return the state up to a time, and whether it has no gap."""
        if isinstance(self.values, InnerSpans):
            state, is_whole = self.values.state(), self.values.are_complete
        else:
            state, missing_ns = self.values.state(until_ns)
            is_whole = missing_ns <= self.filled_ns
        state = join_states(self._function, join_states(self._function, self.carried, self.before), state)
        for amount, jumps, is_in_gap in self.corrections if state is not None else ():
            state = corrected_rise(state, amount, jumps, is_in_gap=is_in_gap)
        return state, is_whole and not self.is_partial

    def result(self, tag: WindowTag, point: Point, quality: Quality, until_ns: int) -> ValueAndQuality:
        """Return the result up to a time. `quality` is that of the input."""
        state, is_whole = self.state(until_ns)
        if tag.function == "delta" and state is not None and isinstance(self.values, ReadingValues):
            is_whole = is_whole or (
                not self.is_partial and is_anchored(state) and self.values.is_known_at_end()
            )
        return result(tag, point, self._function, state, quality, is_whole=is_whole)

    def proven(self, tag: WindowTag, start_ns: int, end_ns: int) -> float | None:
        """Return what the readings prove if the partial result is an estimate, or else None."""
        if isinstance(self.values, InnerSpans) and tag.function != "delta":
            return self.values.proven(tag, self.before, start_ns)
        return proven_value(tag, self.state(end_ns)[0])

    def replace_values(self, values: ReadingValues | InnerSpans, before: State) -> None:
        """Continue from a state in which no late value can be placed. The span is then partial."""
        self.values, self.before, self.carried, self.corrections = values, before, None, ()
        self.is_partial = self.is_replaced = True


class Span:
    """One span of a group."""

    def __init__(self, start_ns: int, end_ns: int, tags: list[OpenSpan]) -> None:
        self.start_ns = start_ns
        self.end_ns: Final = end_ns
        self.tags: Final = tags  # by column
        self.is_published = False
