"""Monitored items with an AggregateFilter report each interval once, with the same value as a
history read.
"""

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, NodeId
from gateway.core import quality as q
from tests.drivers.opcua.served import NOW, S, ServedSite, point
from tests.drivers.opcua.subscribing import values_of
from tests.drivers.opcua.subscription_rig import CURRENT_TIME, Client, _Message, pass_time

AVERAGE, MINIMUM, MAXIMUM, COUNT, START, END, GOOD_MS, TIME_AVERAGE = (
    NodeId(0, number) for number in (2342, 2346, 2347, 2352, 2357, 2358, 2360, 11285)
)
TEMP = "press-1/temp"


class Watching:
    """A monitored item on `press-1/temp`, which is scanned every second."""

    def __init__(self, folder, aggregate, every=10.0, start=NOW, **more):
        self.site = ServedSite(folder)
        self.site.clock.now_ns = NOW - S
        self.site.put(TEMP, -1.0)
        self.site.clock.now_ns = NOW
        self.client = Client(self.site)
        self.subscription = self.client.subscribe(requested_lifetime_count=100_000).subscription_id
        self.result = self.watch(aggregate, every, start, **more)

    def watch(self, aggregate, every=10.0, start=NOW, node=TEMP, **more):
        aggregate_filter = structures.AggregateFilter(
            start_time=start, aggregate_type=aggregate, processing_interval=every * 1000.0
        )
        node = point(node) if isinstance(node, str) else node
        return self.client.monitor(self.subscription, node, filter=aggregate_filter, **more)[0]

    def read(self, *values, name=TEMP):
        """Record one value per second. None stands for a bad value."""
        for value in values:
            pass_time(self.site, 1)
            self.site.put(name, value, q.BAD | q.COMM_LOST if value is None else q.GOOD)
            self.client.publish()

    @property
    def published_values(self):
        return [
            value
            for response in self.client.answers
            if isinstance(response, structures.PublishResponse)
            for _, value in values_of(_Message(response.notification_message))
        ]

    @property
    def values(self):
        return [data.value and data.value.value for data in self.published_values]


@pytest.mark.parametrize(
    ("aggregate", "expected"),
    [
        (AVERAGE, [5.0, 14.5]),  # the first reading came a second after the start
        (MINIMUM, [1.0, 10.0]),
        (MAXIMUM, [9.0, 19.0]),
        (COUNT, [9, 10]),
        (START, [1.0, 10.0]),
        (END, [9.0, 19.0]),
        (GOOD_MS, [10_000.0, 10_000.0]),
        (TIME_AVERAGE, [4.4, 14.5]),
    ],
)
def test_each_interval_is_reported_once_when_it_ends(tmp_path, aggregate, expected):
    watching = Watching(tmp_path, aggregate)
    watching.read(*map(float, range(1, 30)))
    assert watching.values == expected
    ends = [(data.server_time_ns - NOW) / S for data in watching.published_values]
    assert ends == [10.0, 20.0]


def test_an_unchanged_value_counts_as_often_as_it_is_read(tmp_path):
    watching = Watching(tmp_path, AVERAGE)
    watching.read(*[0.0] * 8, 90.0, 0.0, 0.0)
    assert watching.values == [10.0]


def test_filter_result_has_revised_parameters(tmp_path):
    start = NOW - 25 * S - S // 2
    revised = Watching(tmp_path, AVERAGE, 10.0, start).result.filter_result
    assert revised.revised_start_time == start + 30 * S  # the next of the client's own boundaries
    assert revised.revised_processing_interval == 10_000.0
    assert revised.revised_aggregate_configuration.treat_uncertain_as_bad


def test_an_interval_is_never_shorter_than_the_scan(tmp_path):
    result = Watching(tmp_path, AVERAGE, 0.01, sampling_interval=0.0).result
    assert (result.revised_sampling_interval, result.filter_result.revised_processing_interval) == (
        1000.0,
        1000.0,
    )


def test_bad_values_are_excluded_and_make_result_uncertain(tmp_path):
    watching = Watching(tmp_path, AVERAGE)
    watching.read(*[10.0] * 5, None, *[20.0] * 5)
    (result,) = watching.published_values
    assert result.value.value == pytest.approx((5 * 10 + 3 * 20) / 8)
    assert result.status & ~0xFFFF == StatusCode.UncertainDataSubNormal


def test_interval_without_good_value_is_bad_no_data(tmp_path):
    watching = Watching(tmp_path, MAXIMUM)
    watching.read(None, *[None] * 10)
    assert [data.status for data in watching.published_values] == [StatusCode.BadNoData]


def test_interval_with_disabled_period_is_uncertain(tmp_path):
    watching = Watching(tmp_path, AVERAGE)
    watching.read(*[10.0] * 5)
    for mode in (0, 2):
        request = structures.SetMonitoringModeRequest(
            subscription_id=watching.subscription,
            monitoring_mode=mode,
            monitored_item_ids=[watching.result.monitored_item_id],
        )
        assert watching.client.call_service(request).results == [0]
        watching.read(*[10.0] * 2)
    watching.read(*[10.0] * 5)
    (result,) = watching.published_values
    assert result.value.value == 10.0
    assert result.status & ~0xFFFF == StatusCode.UncertainDataSubNormal


def test_clock_step_neither_floods_nor_stops_notifications(tmp_path):
    watching = Watching(tmp_path, COUNT, queue_size=3)
    watching.read(*[1.0] * 11)
    watching.site.clock.now_ns += 86_400 * S
    watching.read(*[1.0] * 11)
    assert len(watching.published_values) <= 1 + 4 + 1
    before = len(watching.published_values)
    wall = watching.site.clock.wall_ns
    watching.site.clock.wall_ns = lambda: wall() - 3600 * S
    watching.read(*[1.0] * 25)
    assert len(watching.published_values) >= before + 2


def test_switching_to_data_change_filter_and_back(tmp_path):
    watching = Watching(tmp_path, COUNT)
    change_filter = structures.DataChangeFilter(trigger=1)
    aggregate_filter = structures.AggregateFilter(
        start_time=NOW, aggregate_type=MAXIMUM, processing_interval=5000.0
    )
    watching.read(1.0, 2.0)
    for item_filter in (change_filter, aggregate_filter):
        request = structures.ModifyMonitoredItemsRequest(
            subscription_id=watching.subscription,
            items_to_modify=[
                structures.MonitoredItemModifyRequest(
                    monitored_item_id=watching.result.monitored_item_id,
                    requested_parameters=structures.MonitoringParameters(filter=item_filter, queue_size=10),
                )
            ],
        )
        (result,) = watching.client.call_service(request).results
        assert result.status_code == 0
        watching.read(*map(float, range(3, 20)))
    assert watching.values[-3:] == [7.0, 12.0, 17.0]
    assert watching.values[0] == 2.0


@pytest.mark.parametrize(
    ("aggregate", "every", "node", "status"),
    [
        (NodeId(0, 2351), 1.0, TEMP, StatusCode.BadMonitoredItemFilterUnsupported),
        (NodeId(1, "x"), 1.0, TEMP, StatusCode.BadMonitoredItemFilterUnsupported),
        (AVERAGE, -1.0, TEMP, StatusCode.BadMonitoredItemFilterInvalid),
        (AVERAGE, float("nan"), TEMP, StatusCode.BadMonitoredItemFilterInvalid),
        (AVERAGE, 1.0, "press-1/name", StatusCode.BadFilterNotAllowed),
        (COUNT, 1.0, "press-1/name", 0),
        (AVERAGE, 1.0, CURRENT_TIME, StatusCode.BadFilterNotAllowed),
    ],
)
def test_invalid_aggregate_filter_is_rejected(tmp_path, aggregate, every, node, status):
    watching = Watching(tmp_path, AVERAGE)
    assert watching.watch(aggregate, every, node=node).status_code == status


def test_tag_removed_by_reload_has_no_data(tmp_path):
    watching = Watching(tmp_path, AVERAGE)
    watching.read(*[1.0] * 11)
    watching.site.reload('{"press-2/*": {}}')
    watching.client.publish()
    pass_time(watching.site, 20)
    assert watching.published_values[-1].status == StatusCode.BadNoData
    watching.site.reload('{"press-1/*": {}}')
    watching.read(*[3.0] * 25)
    assert watching.values[-1] == 3.0
    assert watching.published_values[-1].value.type is BuiltInType.DOUBLE
