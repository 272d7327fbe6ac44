"""Aggregates instead of values: the AggregateFilter of a monitored item (Part 4, 7.22.4; Part 13)."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.history.aggregates import OF_ANY_TYPE, Aggregate, Interval, aggregate_of
from drivers.opcua.history.past_values import time_of
from drivers.opcua.subscriptions.encoding import encoded_value
from drivers.opcua.subscriptions.filters import NUMBERS
from drivers.opcua.subscriptions.items import MonitoredItem, MonitoringMode, Outgoing
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.subscriptions.sampling import Source
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, DataValue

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
        self._interval = Interval(plan.begin_ns, None)
        self._has_begun = False
        self._last = b""  # told last
        self._item: MonitoredItem | None = None
        self._newest: DataValue | None = None
        self._left_ns = 0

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
        interval = self._interval
        if at_ns >= interval.from_ns:
            self._pass_to(at_ns, value)
            self._interval.add(value)
        elif interval.first is None and (interval.held is None or time_of(interval.held) <= at_ns):
            self._interval = Interval(interval.from_ns, value)  # what holds at its beginning

    def _pass_to(self, at_ns: int, following: DataValue | None) -> None:
        """Tell the intervals that are over by then, and begin the next one."""
        every_ns, item = self._plan.every_ns, self._item
        from_ns, last = self._interval.from_ns, self._interval.last
        over = (at_ns - from_ns) // every_ns
        room = 0 if item is None else item.size + 1  # more than its queue has: it says that one was lost
        if over > room or (over < -1 and self._has_begun):  # nobody was here, or the clock was set
            skipped = over - room if over > room else over
            self._interval = Interval(from_ns + skipped * every_ns, last)
            over -= skipped
        for _ in range(over):
            self._has_begun = True
            interval = self._interval
            end_ns = interval.from_ns + every_ns
            interval.end(end_ns, following)
            self._interval = Interval(end_ns, interval.last)
            if item is not None:
                found = self._plan.aggregate(interval)._replace(server_time_ns=end_ns)
                self._last = encoded_value(found, times=item.times)
                item.push(self._last)
