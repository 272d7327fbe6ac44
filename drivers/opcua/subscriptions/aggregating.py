"""Aggregates instead of values: the AggregateFilter of a monitored item (Part 4, 7.22.4; Part 13)."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from drivers.opcua import structures
from drivers.opcua.history.aggregates import OF_ANY_TYPE, Aggregate, Intervals, aggregate_of
from drivers.opcua.quality import quality_of, status_of
from drivers.opcua.subscriptions.encoding import encoded_value
from drivers.opcua.subscriptions.filters import NUMBERS
from drivers.opcua.subscriptions.items import MonitoredItem, MonitoringMode, Outgoing, Source
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.core.point import Point, ValueType
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import Spans

INTERVAL_MIN_NS: Final = 100_000_000


class Plan(NamedTuple):
    """What a client asks for, revised."""

    aggregate: Aggregate
    begin_ns: int  # of the first interval, by the wall clock
    every_ns: int
    sampling_ns: int

    @property
    def result(self) -> structures.AggregateFilterResult:
        """As the client learns it. Good values alone count, and a doubtful one makes the result uncertain."""
        return structures.AggregateFilterResult(
            revised_start_time=self.begin_ns,
            revised_processing_interval=self.every_ns / 1e6,
            revised_aggregate_configuration=structures.AggregateConfiguration(
                treat_uncertain_as_bad=True, percent_data_bad=100, percent_data_good=100
            ),
        )


def plan(asked: structures.AggregateFilter, kind: BuiltInType, sampling_ns: int, now_ns: int) -> Plan:
    """`sampling_ns`: as the item would have it without a filter. `now_ns`: wall clock. Raises `Refused`.

    Intervals begin where the client counts them from; the first one is the next, as only that is whole.
    """
    aggregate = aggregate_of(asked.aggregate_type)
    if aggregate is None:
        raise Refused(StatusCode.BadMonitoredItemFilterUnsupported)
    if kind is BuiltInType.NULL or (
        kind not in NUMBERS and asked.aggregate_type.identifier not in OF_ANY_TYPE
    ):
        raise Refused(StatusCode.BadFilterNotAllowed)
    if not 0 <= asked.processing_interval < math.inf:
        raise Refused(StatusCode.BadMonitoredItemFilterInvalid)
    every_ns = max(int(min(asked.processing_interval, 1e12) * 1e6), sampling_ns, INTERVAL_MIN_NS)
    begin_ns = now_ns if asked.start_time is None else asked.start_time
    if begin_ns < now_ns:
        begin_ns += math.ceil((now_ns - begin_ns) / every_ns) * every_ns
    return Plan(aggregate, begin_ns, every_ns, sampling_ns)


class SamplingItem(MonitoredItem):
    """Takes each sample as a value, whether it changed or not."""

    __slots__ = ("take",)

    takes_samples = True

    def __init__(
        self, source: Source, column: int, name: str, interval_ns: int, take: Callable[[DataValue], None]
    ) -> None:
        super().__init__(
            0,
            Outgoing(),
            source,
            column,
            name=name,
            client_handle=0,
            mode=MonitoringMode.DISABLED,
            interval_ns=interval_ns,
            size=2,  # each counts
            discards_oldest=True,
            times=0,
        )
        self.take = take


class AggregatedPoint:
    """As `Source`, for one item: it is told the aggregate of each interval that is over."""

    def __init__(
        self, source: Source, column: int, plan: Plan, *, name: str, wall_ns: Callable[[], int]
    ) -> None:
        """`source`, `column`: where the samples come from. `name`: of the tag."""
        self.samples: Final = SamplingItem(source, column, name, plan.sampling_ns, self._take)
        self._plan: Final = plan
        self._wall_ns: Final = wall_ns
        self._point: Final = Point(device="", tag=name, type=ValueType.FLOAT)  # only its name is used
        self._type = BuiltInType.DOUBLE  # of the samples
        self._interval = self._interval_from(plan.begin_ns, None)
        self._has_begun = False
        self._last = b""  # told last
        self._item: MonitoredItem | None = None
        self._newest: DataValue | None = None
        self._left_ns = 0

    def _interval_from(self, from_ns: int, held: Sample | None) -> Intervals:
        every_ns = self._plan.every_ns
        interval = Intervals(Spans(from_ns, from_ns + every_ns, every_ns), self._point, self._data_value)
        if held is not None:
            # After the clock was set back, its time is in the future.
            interval.track.start(msgspec.structs.replace(held, time_ns=min(held.time_ns, from_ns)))
        return interval

    def _data_value(self, sample: Sample) -> DataValue:
        variant = None if sample.value is None else Variant(self._type, sample.value)
        return DataValue(variant, status_of(sample.quality), sample.time_ns, sample.received_ns)

    def join(self, item: MonitoredItem) -> None:
        """As `Source.join`. Nothing is known of the time in which nobody was here."""
        now_ns = self._wall_ns()
        if self._left_ns and self._left_ns != now_ns:
            self._take(DataValue(None, StatusCode.BadDataLost, self._left_ns, self._left_ns))
        self._item = item
        self.samples.mode = MonitoringMode.SAMPLING
        self.samples.begin()
        if self._last and item.last is None:
            item.push(self._last)

    def leave(self, item: MonitoredItem) -> None:  # noqa: ARG002 - there is only one
        """As `Source.leave`."""
        self._item = None
        self._left_ns = self._wall_ns()
        self.samples.source.leave(self.samples)
        self.samples.mode = MonitoringMode.DISABLED

    def sample(self, now_ns: int) -> None:
        """As `Source.sample`: what is over by now is told."""
        self.samples.source.sample(now_ns)
        self._pass_to(self._wall_ns(), None)

    def _take(self, value: DataValue) -> None:
        """It counts by the device's time as in the history, but never after it was read."""
        read_ns = value.server_time_ns or self._wall_ns()
        at_ns = min(value.source_time_ns or read_ns, read_ns)
        value = value._replace(source_time_ns=at_ns)
        if value == self._newest:  # known already: somebody joined again
            return
        self._newest = value
        if value.value is not None:
            self._type = value.value.type
        held = self._interval.track.held
        sample = Sample(
            key=(0, 0, 0),
            point=self._point,
            # It is the current value, even with an older time. A clock that was set back is handled below.
            time_ns=at_ns if held is None or held.time_ns > read_ns else max(at_ns, held.time_ns),
            is_device_time=False,
            received_ns=read_ns,
            monotonic_ns=0,
            value=None if value.value is None else value.value.value,
            quality=quality_of(value.status),
            time_quality=0,
        )
        if at_ns >= self._interval.spans.to_ns:
            self._pass_to(at_ns, sample)
        self._interval.track.take(sample)

    def _pass_to(self, at_ns: int, following: Sample | None) -> None:
        """Report the intervals that are over by then, and start the next one."""
        every_ns, item = self._plan.every_ns, self._item
        from_ns, held = self._interval.spans.from_ns, self._interval.track.held
        over = (at_ns - from_ns) // every_ns
        room = 0 if item is None else item.size + 1  # more than its queue has: it says that one was lost
        if over > room or (over < -1 and self._has_begun):  # nobody was here, or the clock was set
            skipped = over - room if over > room else over
            self._interval = self._interval_from(from_ns + skipped * every_ns, held)
            over -= skipped
        for _ in range(over):
            self._has_begun = True
            interval = self._interval
            end_ns = interval.spans.to_ns
            self._interval = self._interval_from(end_ns, held)
            if item is not None:
                if following is not None:
                    interval.track.take(following)
                found = self._plan.aggregate(interval.interval(0, end_ns))._replace(server_time_ns=end_ns)
                self._last = encoded_value(found, times=item.times)
                item.push(self._last)
