"""Aggregates of historical values, per processing interval (Part 13, 5.4.3).

They are calculated by the historian's `Track`, which does not keep the values, so an interval may contain any
number of them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, Self, TypeAlias

import msgspec

from drivers.opcua.wire.status_codes import BAD, StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from gateway.core.aggregates.wide_sum import WideSum
from gateway.core.clock import NS_PER_S
from gateway.core.point import Point
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import Spans, Track
from gateway.pipeline.journal.span_summary import Summary, is_usable, to_number

CALCULATED: Final = 0x0401  # InfoType DataValue, and the historian bits of Part 4, 7.39.1
INTERPOLATED: Final = 0x0402
PARTIAL: Final = 0x0404
_NS_PER_MS: Final = 1e6


class RawSummary(Summary):
    """A `Summary` extended for Part 13, with aggregates of raw values only and with linear interpolation."""

    earliest: Sample | None = None  # earliest and latest raw values, of any quality
    latest: Sample | None = None
    opening: Sample | None = None  # the first value in effect, starting at `opening_ns`
    opening_ns: int = 0
    numbers: int = 0  # count of good raw numbers, followed by their sum, minimum and maximum
    total: WideSum = msgspec.field(default_factory=WideSum)
    low: float = 0.0
    high: float = 0.0
    # value times ns, interpolated linearly between consecutive good values
    slope_area: WideSum = msgspec.field(default_factory=WideSum)

    def record(self, sample: Sample, *, is_late: bool) -> None:
        """Add a raw value that was recorded in the interval."""
        super().record(sample, is_late=is_late)
        self._add_raw(sample, sample)
        number = to_number(sample.value)
        if number is not None and is_usable(sample):
            self._add_numbers(1, number, number)
            self.total.add(number)

    def hold(self, sample: Sample, start_ns: int, end_ns: int, following: Sample | None) -> None:
        """Account for `sample` being in effect from `start_ns` to `end_ns`.

        `following` is the next sample, if any.
        """
        super().hold(sample, start_ns, end_ns, following)
        if self.opening is None:
            self.opening, self.opening_ns = sample, start_ns
        number = to_number(sample.value)
        if number is None or not is_usable(sample):
            return
        if (
            following is not None
            and is_usable(following)
            and (target := to_number(following.value)) is not None
        ):
            middle_ns = (start_ns + end_ns - 2 * sample.time_ns) / 2
            half_rise = (target / 2 - number / 2) * (middle_ns / (following.time_ns - sample.time_ns))
            number = 2 * (number / 2 + half_rise)  # halves cannot overflow
        self.slope_area.add(number, end_ns - start_ns)

    def join(self, later: Self) -> None:
        """Merge the summary of a later period into this one."""
        super().join(later)
        if later.earliest is not None and later.latest is not None:
            self._add_raw(later.earliest, later.latest)
        if later.numbers:
            self._add_numbers(later.numbers, later.low, later.high)
            self.total.join(later.total)
        if self.opening is None:
            self.opening, self.opening_ns = later.opening, later.opening_ns
        self.slope_area.join(later.slope_area)

    def _add_raw(self, earliest: Sample, latest: Sample) -> None:
        if self.earliest is None or earliest.time_ns < self.earliest.time_ns:
            self.earliest = earliest
        if self.latest is None or latest.time_ns >= self.latest.time_ns:
            self.latest = latest

    def _add_numbers(self, count: int, low: float, high: float) -> None:
        if not self.numbers or low < self.low:
            self.low = low
        if not self.numbers or high > self.high:
            self.high = high
        self.numbers += count


class Interval(NamedTuple):
    """One processing interval."""

    from_ns: int
    length_ns: int
    past_ns: int  # how much of it is not in the future
    summary: RawSummary
    data_value: Callable[[Sample], DataValue]

    @property
    def is_good_throughout(self) -> bool:
        """Whether a good value was in effect for the whole interval."""
        return self.summary.good_ns >= self.length_ns and not self.summary.not_good


class Intervals:
    """The processing intervals of one request, and the track that values are added to."""

    def __init__(self, spans: Spans, point: Point, data_value: Callable[[Sample], DataValue]) -> None:
        self.spans: Final = spans
        self.track: Final = Track(spans, point, summary=RawSummary)
        self._data_value: Final = data_value

    def interval(self, index: int, now_ns: int) -> Interval:
        """Return the interval at `index`. The latest value counts as in effect until `now_ns`."""
        start_ns, end_ns = self.spans.bounds(index)
        summary = self.track.summary(index, now_ns)
        assert isinstance(summary, RawSummary)
        past_ns = max(0, min(end_ns, now_ns) - start_ns)
        return Interval(start_ns, end_ns - start_ns, past_ns, summary, self._data_value)


Aggregate: TypeAlias = Callable[[Interval], DataValue]


def interpolate_at(value: DataValue | None, at_ns: int) -> DataValue:
    """Return the interpolated value for a time without a recorded value, given the preceding value."""
    if value is None or value.status & BAD:
        return no_data(at_ns)
    return value._replace(status=value.status | INTERPOLATED, source_time_ns=at_ns, server_time_ns=at_ns)


def no_data(at_ns: int) -> DataValue:
    """Return a BadNoData value for the given time."""
    return DataValue(None, StatusCode.BadNoData, at_ns, at_ns)


def _calculated_value(
    interval: Interval, value: float, *, is_good: bool, kind: BuiltInType = BuiltInType.DOUBLE
) -> DataValue:
    status = CALCULATED if is_good else CALCULATED | StatusCode.UncertainDataSubNormal
    if interval.past_ns < interval.length_ns:
        status |= PARTIAL
    return DataValue(Variant(kind, value), status, interval.from_ns, interval.from_ns)


def _of_numbers(calculate: Callable[[RawSummary], float | None]) -> Aggregate:
    """Make an aggregate that is Good only if a good number was in effect for the whole interval."""

    def aggregate(interval: Interval) -> DataValue:
        value = calculate(interval.summary)
        if value is None:
            return no_data(interval.from_ns)
        is_good = interval.is_good_throughout and interval.summary.number_ns >= interval.length_ns
        return _calculated_value(interval, float(value), is_good=is_good)

    return aggregate


def _of_raw(calculate: Callable[[RawSummary], float | None]) -> Aggregate:
    return _of_numbers(lambda summary: calculate(summary) if summary.numbers else None)


def _of_time(calculate: Callable[[RawSummary], float]) -> Aggregate:
    return _of_numbers(lambda summary: calculate(summary) if summary.number_ns else None)


def _of_quality(*, of_good: bool, as_percent: bool) -> Aggregate:
    """Make DurationGood, DurationBad, PercentGood or PercentBad. Time without a good value is bad."""

    def aggregate(interval: Interval) -> DataValue:
        if not interval.past_ns:
            return no_data(interval.from_ns)
        good_ns = min(interval.summary.good_ns, interval.past_ns)
        time_ns = good_ns if of_good else interval.past_ns - good_ns
        value = 100 * time_ns / interval.length_ns if as_percent else time_ns / _NS_PER_MS
        return _calculated_value(interval, value, is_good=interval.past_ns == interval.length_ns)

    return aggregate


def _count(interval: Interval) -> DataValue:
    summary = interval.summary
    if not (summary.count or summary.not_good or summary.good_ns):
        return no_data(interval.from_ns)
    return _calculated_value(
        interval, summary.count, is_good=interval.is_good_throughout, kind=BuiltInType.INT32
    )


def _delta(summary: RawSummary) -> float | None:
    first, last = to_number(summary.first), to_number(summary.last)
    return None if first is None or last is None else last - first


def _raw(interval: Interval, sample: Sample | None) -> DataValue:
    return no_data(interval.from_ns) if sample is None else interval.data_value(sample)


def _interpolative(interval: Interval) -> DataValue:
    summary, from_ns = interval.summary, interval.from_ns
    if summary.earliest is not None and summary.earliest.time_ns == from_ns:
        return interval.data_value(summary.earliest)
    if summary.opening is None or summary.opening_ns != from_ns:
        return no_data(from_ns)
    return interpolate_at(interval.data_value(summary.opening), from_ns)


AGGREGATES: Final[dict[int, Aggregate]] = {
    2341: _interpolative,
    2342: _of_raw(lambda summary: summary.total.divided_by(summary.numbers)),  # Average
    2343: _of_time(lambda summary: summary.slope_area.divided_by(summary.number_ns)),  # TimeAverage
    11285: _of_time(lambda summary: summary.area_per(summary.number_ns)),  # TimeAverage2
    2344: _of_time(lambda summary: summary.slope_area.divided_by(NS_PER_S)),  # Total
    11304: _of_time(lambda summary: summary.area_per(NS_PER_S)),  # Total2
    2346: _of_raw(lambda summary: summary.low),  # Minimum
    2347: _of_raw(lambda summary: summary.high),  # Maximum
    11286: _of_numbers(lambda summary: summary.minimum),  # Minimum2
    11287: _of_numbers(lambda summary: summary.maximum),  # Maximum2
    2350: _of_raw(lambda summary: summary.high - summary.low),  # Range
    2352: _count,
    2357: lambda interval: _raw(interval, interval.summary.earliest),  # Start
    2358: lambda interval: _raw(interval, interval.summary.latest),  # End
    2359: _of_raw(_delta),
    2360: _of_quality(of_good=True, as_percent=False),
    2361: _of_quality(of_good=False, as_percent=False),
    2362: _of_quality(of_good=True, as_percent=True),
    2363: _of_quality(of_good=False, as_percent=True),
}
"""The supported aggregates, by the numeric ID of their standard node."""

ANY_TYPE_AGGREGATES: Final = frozenset({2341, 2352, 2357, 2358, 2360, 2361, 2362, 2363})


def find_aggregate(node_id: NodeId) -> Aggregate | None:
    """Return the aggregate with this node ID, or None if it is not supported."""
    namespace, number = node_id
    return AGGREGATES.get(number) if not namespace and isinstance(number, int) else None
