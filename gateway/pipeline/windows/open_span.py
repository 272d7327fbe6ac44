"""The state of tags in a span that stays open for late values."""

from __future__ import annotations

from typing import Final, Protocol

from gateway.core.aggregates.time_functions import State
from gateway.core.point import Point, Value
from gateway.core.quality import SUBSTITUTED, UNCERTAIN, Quality
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import Spans, Track
from gateway.pipeline.journal.span_summary import is_usable
from gateway.pipeline.windows.plan import WindowTag
from gateway.pipeline.windows.running import InnerSpans
from gateway.pipeline.windows.saved import NEVER_NS


class SpanValues(Protocol):
    """The state of one tag in one span."""

    def add_sample(self, sample: Sample) -> None:
        """Add one input sample."""
        ...

    def state(self, until_ns: int) -> tuple[State, int]:
        """Return the state up to `until_ns`, and the number of ns without data."""
        ...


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
        if held is not None:
            self._track.start(held)
        self._holds_ns: Final = holds_ns

    def add_sample(self, sample: Sample) -> None:
        current, spans = self._track.held, self._spans
        if sample.time_ns < self._after_ns:
            return
        if current is not None and min(current.time_ns, sample.time_ns) >= spans.to_ns:
            return
        if current is not None and self._holds_ns and sample.time_ns - current.time_ns > self._holds_ns:
            self._track.hold_until(current.time_ns + self._holds_ns)
        self._track.add_sample(sample)

    def count(self, sample: Sample) -> None:
        """Add a value that never was in effect."""
        self._track.add_without_duration(sample)

    def state(self, until_ns: int) -> tuple[State, int]:
        current, until_ns = self._track.held, min(until_ns, self._spans.to_ns)
        fresh_ns = current.time_ns + self._holds_ns if current is not None and self._holds_ns else until_ns
        summary = self._track.summary(0, min(until_ns, fresh_ns))
        known_ns = summary.number_ns if isinstance(summary.held, float) else summary.good_ns  # without NaN
        return summary.states[0], until_ns - self._spans.from_ns - known_ns

    @property
    def final_gap_ns(self) -> int:
        """As `Track.final_gap_ns`."""
        return self._track.final_gap_ns

    def is_known_at_end(self) -> bool:
        """Return whether a good value held at the end of the span."""
        current, end_ns = self._track.held, self._spans.to_ns
        if current is None or current.time_ns >= end_ns:
            return self._track.is_covered(1)
        return is_usable(current) and not 0 < self._holds_ns < end_ns - current.time_ns


class InnerSpanValues:
    """The span state for inputs that are themselves results of whole spans."""

    def __init__(self, tag: WindowTag, start_ns: int, end_ns: int, span_s: float) -> None:
        self._start_ns, self._end_ns = start_ns, end_ns
        self.spans: Final = InnerSpans(tag.aggregate, span_s)

    def add_sample(self, sample: Sample) -> None:
        if self._start_ns <= sample.time_ns < self._end_ns:
            # Setting or releasing an override is an event without the time of a span.
            quality = sample.quality if sample.is_device_time else UNCERTAIN | SUBSTITUTED
            self.spans.add(sample.time_ns, sample.value, quality)

    # spans that end later are not published yet
    def state(self, until_ns: int) -> tuple[State, int]:  # noqa: ARG002
        return self.spans.state(), 0 if self.spans.are_complete else NEVER_NS


class OpenSpan:
    """One span with the state of all tags of the group."""

    def __init__(self, start_ns: int, end_ns: int, values: list[SpanValues], *, is_partial: bool) -> None:
        self.start_ns = start_ns
        self.end_ns: Final = end_ns
        self.values: Final = values
        self.before: Final[dict[int, State]] = {}  # by column: state from a previous run or the history
        self.carried: Final[dict[int, State]] = {}  # by column: from the previous span
        self.filled_ns: Final[dict[int, int]] = {}  # by column: time covered by the history
        self.unknown_from_ns: Final[dict[int, int]] = {}  # by column: end of the time that `before` covers
        # by column: the amount, the jumps and `is_in_gap` of each correction of summed meters
        self.corrections: Final[dict[int, list[tuple[float, int, bool]]]] = {}
        self.is_partial = is_partial  # results of inner spans may be missing
        self.partial_columns: Final[set[int]] = set()  # columns whose input was redefined within the span
        # published results by column, once the span has ended
        self.published: dict[int, tuple[Value, Quality]] | None = None

    def replace_column(self, column: int, values: SpanValues) -> None:
        """Discard what a tag has counted, because it continues from a partner's state. It is then partial."""
        self.values[column] = values
        self.carried.pop(column, None)
        self.corrections.pop(column, None)
        self.partial_columns.add(column)

    def copy_column(self, column: int, other: OpenSpan, before: int) -> None:
        """Copy a tag's state from column `before` of `other`, the same span before a reload."""
        self.values[column] = other.values[before]
        self.before[column] = other.before.get(before)
        self.carried[column] = other.carried.get(before)
        self.filled_ns[column] = other.filled_ns.get(before, 0)
        if before in other.corrections:
            self.corrections[column] = other.corrections[before]
        if before in other.partial_columns:
            self.partial_columns.add(column)
        if other.published is not None:
            self.published = {**(self.published or {}), column: other.published[before]}
