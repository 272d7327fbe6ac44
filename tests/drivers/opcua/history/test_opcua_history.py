"""History from a real journal: raw values in both directions and in pages, values at given times, and
aggregates.
"""

import pytest

from drivers.opcua import structures
from drivers.opcua.history import continuation
from drivers.opcua.services import ServiceError
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from tests.drivers.opcua.history.history_rig import (
    AVERAGE,
    BAD_MS,
    COUNT,
    DELTA,
    END,
    GOOD_MS,
    INTERPOLATIVE,
    MAXIMUM,
    MINIMUM,
    OTHER,
    PERCENT_BAD,
    PERCENT_GOOD,
    RANGE,
    SLOPED,
    START,
    TIME_AVERAGE,
    TOTAL,
    TOTAL_2,
    numbers,
    run,
)
from tests.pipeline.journal.historian_model import PUMP
from tests.pipeline.journal.support import SECOND_NS as S


def test_forward_read_includes_start_and_excludes_end():
    async def scenario(client):
        assert client.values(await client.raw(5, 10)) == numbers(5, 10)
        assert client.values(await client.raw(5, None, 3)) == numbers(5, 8)

    run(scenario)


def test_backward_read_returns_newest_first():
    async def scenario(client):
        assert client.values(await client.raw(10, 5)) == numbers(10, 5, -1)
        assert client.values(await client.raw(None, 10, 3)) == numbers(10, 7, -1)

    run(scenario)


@pytest.mark.slow
@pytest.mark.parametrize("ready", [50_000, 0])  # with and without read-ahead
@pytest.mark.parametrize(("start", "end"), [(0, 60), (60, -1)])
def test_pages_add_up_to_full_result_in_order(start, end, ready, monkeypatch):
    monkeypatch.setattr(continuation, "PREFETCHED_MAX", ready)

    async def scenario(client):
        all_values = client.values(await client.raw(start, end))
        page = await client.raw(start, end, 7)
        paged = client.values(page)
        assert len(paged) == 7
        while page.continuation_point:
            page = await client.raw(start, end, 7, page.continuation_point)
            paged += client.values(page)
        assert paged == all_values
        assert len(all_values) == 50

    run(scenario)


@pytest.mark.parametrize("ready", [50_000, 0])  # with and without read-ahead
@pytest.mark.parametrize(
    ("start", "end", "expected"), [(0, 50, numbers(0, 50)), (60, -1, numbers(49, -1, -1))]
)
def test_new_values_do_not_move_a_continuation_point(start, end, expected, ready, monkeypatch):
    monkeypatch.setattr(continuation, "PREFETCHED_MAX", ready)

    async def scenario(client):
        page = await client.raw(start, end, 7)
        paged = client.values(page)
        while page.continuation_point:
            client.past.put(PUMP, (99.0, 0.0))
            client.past.wait(S)
            client.now_ns = client.past.clock.wall_ns()
            page = await client.raw(start, end, 7, page.continuation_point)
            paged += client.values(page)
        assert paged == expected

    run(scenario)


def test_released_and_unknown_continuation_points_are_invalid():
    async def scenario(client):
        page = await client.raw(0, 50, 7)
        release = await client.read_history(
            structures.ReadRawModifiedDetails(),
            point=page.continuation_point,
            release_continuation_points=True,
        )
        assert release.status_code == 0
        for point in (page.continuation_point, b"no such point"):
            result = await client.raw(0, 50, 7, point)
            assert result.status_code == StatusCode.BadContinuationPointInvalid

    run(scenario)


def test_the_oldest_continuation_point_is_freed(monkeypatch):
    monkeypatch.setattr(continuation, "POINTS_MAX", 3)

    async def scenario(client):
        points = [(await client.raw(0, 50, 7)).continuation_point for _ in range(4)]
        results = [(await client.raw(0, 50, 7, point)).status_code for point in points]
        assert results == [StatusCode.BadContinuationPointInvalid, 0, 0, 0]

    run(scenario)


def test_bounds_are_values_before_and_after_range():
    async def scenario(client):
        values = client.values(await client.raw(5.5, 7.5, return_bounds=True))
        assert values == numbers(5, 9)
        missing = await client.raw(-5, 1, return_bounds=True)
        assert missing.history_data.data_values[0].status == StatusCode.BadBoundNotFound

    run(scenario)


@pytest.mark.parametrize(("aggregate", "mean"), [(AVERAGE, 14.5), (TIME_AVERAGE, 14.5), (SLOPED, 15)])
def test_averages_of_huge_values_do_not_overflow(aggregate, mean):
    async def scenario(client):
        result = await client.read_processed(aggregate, 10, 20, 10)
        assert client.values(result) == [(10, pytest.approx(mean * 3e306))]

    run(scenario, scale=3e306)


def test_read_at_time_returns_preceding_value():
    async def scenario(client):
        times = [client.at(second) for second in (7, 3.5, -1)]
        result = await client.read_history(structures.ReadAtTimeDetails(req_times=times))
        assert client.values(result) == [(7.0, 7.0), (3.5, 3.0), (-1.0, None)]
        status = [data_value.status for data_value in result.history_data.data_values]
        assert status == [0, 0x402, StatusCode.BadNoData]

    run(scenario)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("aggregate", "expected"),
    [
        (AVERAGE, [4.5, 14.5]),
        (TIME_AVERAGE, [4.5, 14.5]),
        (SLOPED, [5.0, 15.0]),
        (MINIMUM, [0.0, 10.0]),
        (MAXIMUM, [9.0, 19.0]),
        (COUNT, [10, 10]),
        (START, [0.0, 10.0]),
        (END, [9.0, 19.0]),
        (DELTA, [9.0, 9.0]),
        (GOOD_MS, [10_000.0, 10_000.0]),
        (RANGE, [9.0, 9.0]),
        (TOTAL, [50.0, 150.0]),
        (TOTAL_2, [45.0, 145.0]),
        (PERCENT_GOOD, [100.0, 100.0]),
        (INTERPOLATIVE, [0.0, 10.0]),
    ],
)
def test_aggregates_over_spans(aggregate, expected):
    async def scenario(client):
        result = await client.read_processed(aggregate, 0, 20, 10)
        assert [value for _, value in client.values(result)] == expected
        backwards = await client.read_processed(aggregate, 20, 0, 10)
        assert [value for _, value in client.values(backwards)] == expected[::-1]

    run(scenario)


def test_bad_values_are_excluded_and_make_result_uncertain():
    async def scenario(client):
        (average,) = (await client.read_processed(AVERAGE, 0, 10, 10)).history_data.data_values
        assert average.value.value == pytest.approx(sum(range(8)) / 8)
        assert average.status & ~0xFFFF == StatusCode.UncertainDataSubNormal
        (good,) = (await client.read_processed(GOOD_MS, 0, 10, 10)).history_data.data_values
        assert good.value.value == 8000.0
        for aggregate, expected in ((PERCENT_GOOD, 80.0), (PERCENT_BAD, 20.0), (BAD_MS, 2000.0)):
            (data_value,) = (await client.read_processed(aggregate, 0, 10, 10)).history_data.data_values
            assert data_value.value.value == expected

    run(scenario, bad=(8, 9))


def test_gateway_downtime_is_bad_data_lost():
    async def scenario(client):
        data = (await client.raw(0, 50)).history_data.data_values
        lost = [data_value for data_value in data if data_value.status == StatusCode.BadDataLost]
        assert len(lost) == 1
        assert len(data) == 51

    run(scenario, off_at=20)


def test_a_read_with_one_time_needs_no_count(monkeypatch):
    monkeypatch.setattr("drivers.opcua.history.raw_values.VALUES_MAX", 7)

    async def scenario(client):
        for times in ({"start_time": client.at(3)}, {"end_time": client.at(30)}):
            page = await client.read_history(structures.ReadRawModifiedDetails(**times))
            counted = await client.read_history(
                structures.ReadRawModifiedDetails(**times, num_values_per_node=7)
            )
            assert page.history_data.data_values == counted.history_data.data_values
            assert (len(page.history_data.data_values), bool(page.continuation_point)) == (7, True)

    run(scenario)


def test_a_read_from_a_future_time_has_no_data():
    async def scenario(client):
        for count in (0, 10):
            assert (await client.raw(86_400, None, count)).status_code == StatusCode.GoodNoData

    run(scenario)


def test_unsupported_history_request_returns_status():
    async def scenario(client):
        raw = structures.ReadRawModifiedDetails(start_time=client.at(0), end_time=client.at(5))
        assert (
            await client.read_history(raw, OTHER)
        ).status_code == StatusCode.BadHistoryOperationUnsupported
        assert (await client.read_history(raw, NodeId(1, "x"))).status_code == StatusCode.BadNodeIdUnknown
        timeless = structures.ReadRawModifiedDetails(num_values_per_node=1)
        assert (await client.read_history(timeless)).status_code == StatusCode.BadHistoryOperationInvalid
        modified = structures.ReadRawModifiedDetails(is_read_modified=True)
        assert await client.read_history(modified) == StatusCode.BadHistoryOperationUnsupported
        unknown = await client.read_processed(NodeId(0, 2351), 0, 10, 10)
        assert unknown.status_code == StatusCode.BadAggregateNotSupported
        with pytest.raises(ServiceError, match="BadTimestampsToReturnInvalid"):
            await client.read_history(raw, timestamps_to_return=3)

    run(scenario)
