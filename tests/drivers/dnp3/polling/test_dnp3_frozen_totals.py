"""Each period's frozen total is reported once, and a flagged value is reserved for servers."""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.polling.reads import BACKLOG_POLLS_MAX
from drivers.dnp3.wire.events import RequestReceived
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function, Indications
from gateway.core.batch import ONLY_CHANGES, Recurrence
from tests.drivers.dnp3.plant import ONLINE, point_event
from tests.drivers.dnp3.remote_end import LOST, Rig, run_driver
from tests.support.declared_limits import reaches
from tests.support.virtual_time import now_ns

SITE = """
links: {line: {driver: dnp3, host: 127.0.0.1}}
devices: {rtu: {link: line, remote: 10, KEYS}}
"""
TOTALS = [5, 7, 7, 7, 5, 0, 0, 9]


@pytest.mark.parametrize("delay_s", [0, 2, 25])
@pytest.mark.parametrize("events", ["each freeze", "changes", "none"])
def test_one_total_for_each_period(events: str, delay_s: int) -> None:
    async def script(rig: Rig) -> None:
        remaining, frozen = list(TOTALS), [1]
        rig.station.plant.points[21] = [ONLINE], frozen, [0]

        def report(total: int) -> None:
            rig.station.buffer.add(1, [point_event(23, 1, 0, ONLINE, total)], now_ns())
            rig.far.flush()

        def respond(request: RequestReceived) -> tuple[list[Objects], Indications]:
            if request.function == Function.FREEZE_CLEAR:
                if not remaining:
                    return [], Indications.NO_FUNCTION
                previous, frozen[0] = frozen[0], remaining.pop(0)
                if events == "each freeze" or (events == "changes" and previous != frozen[0]):
                    asyncio.get_running_loop().call_later(delay_s, report, frozen[0])
            return [], Indications(0)

        rig.station.answers = respond
        await asyncio.sleep(150)
        assert bool(rig.station.confirmed) == (events != "none")
        assert [value for batch in rig.shown.batches for value in batch.values] == [1, *TOTALS]

    keys = 'integrity: 33s, freeze: {every: 10s, clear: true}, tags: {total: {at: "fctr:0"}}'
    run_driver(SITE.replace("KEYS", keys), script)


def test_a_total_that_is_polled_again_after_a_lost_link_keeps_its_time() -> None:
    async def script(rig: Rig) -> None:
        rig.station.plant.points[21] = [ONLINE], [7], [0]
        await asyncio.sleep(5)
        rig.far.is_unresponsive = True
        await asyncio.sleep(200)
        rig.far.is_unresponsive = False
        await asyncio.sleep(200)
        first, lost, again = rig.shown.batches
        assert (first.values, lost.values, again.values) == ((7,), (None,), (7,))
        assert (again.time_ns(), again.recurrence) == (first.time_ns(), Recurrence.PAST)

    keys = 'integrity: 33s, freeze: {every: 24h}, tags: {total: {at: "fctr:0"}}'
    run_driver(SITE.replace("KEYS", keys), script)


@pytest.mark.parametrize("variation", [1, 5])
def test_polls_keep_the_time_of_a_total_that_the_outstation_froze_and_reported(variation: int) -> None:
    async def script(rig: Rig) -> None:
        frozen, start_ns = [1], now_ns()
        rig.station.plant.points[21] = [ONLINE], frozen, [0]
        await asyncio.sleep(5)
        for total in TOTALS:
            frozen[0], time_ms = (
                total,
                rig.shown.batches[0].received_ns // 1_000_000 + (now_ns() - start_ns) // 1_000_000,
            )
            rig.station.buffer.add(1, [point_event(23, variation, 0, ONLINE, total, time_ms)], now_ns())
            rig.far.flush()
            await asyncio.sleep(100)
        assert len(rig.shown.batches) > 3 * len(TOTALS)
        by_time = {batch.time_ns(batch.source_time_ns): batch.values[0] for batch in rig.shown.batches}
        assert list(by_time.values()) == [1, *TOTALS]

    run_driver(SITE.replace("KEYS", 'integrity: 33s, tags: {total: {at: "fctr:0"}}'), script)


def test_totals_that_no_event_has_reported_have_the_time_of_their_poll() -> None:
    async def script(rig: Rig) -> None:
        frozen = [7]
        rig.station.plant.points[21] = [ONLINE], frozen, [0]
        await asyncio.sleep(5)
        rig.station.buffer.add(1, [point_event(23, 1, 0, ONLINE, 7)], now_ns())
        rig.far.flush()
        for frozen[0] in 9, 7, 7:
            await asyncio.sleep(33)
        by_time = {batch.time_ns(): batch.values[0] for batch in rig.shown.batches}
        assert list(by_time.values()) == [7, 7, 9, 7, 7]

    run_driver(SITE.replace("KEYS", 'integrity: 33s, tags: {total: {at: "fctr:0"}}'), script)


@reaches("drivers.dnp3.polling.reads.BACKLOG_POLLS_MAX")
@pytest.mark.parametrize("count", [20, BACKLOG_POLLS_MAX + 20])
def test_a_buffer_that_needs_several_polls_precedes_the_current_total(count: int) -> None:
    async def script(rig: Rig) -> None:
        buffer, report = rig.station.buffer, rig.station.buffer.report

        def report_one_event(choices, _free):
            octets, _ = report(choices, 14)
            choices.clear()
            return octets, True

        buffer.report = report_one_event
        rig.station.plant.points[21] = [ONLINE], [count], [0]
        for total in range(1, count + 1):
            buffer.add(1, [point_event(23, 1, 0, ONLINE, total)], now_ns())
        await asyncio.sleep(200)
        totals = [value for value, _ in rig.shown.for_tag("total")]
        assert set(totals) == set(range(1, count + 1))
        assert (totals == sorted(totals)) == (count <= BACKLOG_POLLS_MAX)

    run_driver(SITE.replace("KEYS", 'tags: {total: {at: "fctr:0"}}'), script)


class Positions(dict):
    def put_all(self, batches, positions):
        self.update(positions)
        return [self.sink.put(batch) for batch in batches][-1]


@pytest.mark.parametrize("keys", ["", "freeze: {every: 24h},"])
def test_a_polled_total_that_equals_the_last_one_is_marked_also_after_a_restart(keys: str) -> None:
    positions = Positions()

    def polled(total: int) -> list[str]:
        async def script(rig: Rig) -> None:
            positions.sink = rig.shown
            rig.driver.use_positions(positions)
            rig.station.plant.points[21] = [ONLINE], [total], [0]
            await asyncio.sleep(40)

        rig = run_driver(SITE.replace("KEYS", keys + 'integrity: 33s, tags: {total: {at: "fctr:0"}}'), script)
        return [quality for _, quality in rig.shown.for_tag("total")]

    second_poll = [] if keys else ["uncertain/possible-repeat"]
    assert polled(7) == ["good", *second_poll]
    assert polled(7) == ["uncertain/possible-repeat", *second_poll]
    assert polled(9) == ["good", *second_poll]


def test_value_that_is_not_online_is_only_a_last_value() -> None:
    async def script(rig: Rig) -> None:
        rig.station.plant.points[30] = [LOST] * 3, [1.0, 230.0, 6.75], [0] * 3
        await asyncio.sleep(1)
        (batch,) = rig.shown.batches
        assert (batch.values, batch.last_values) == ((None, None), {0: 230, 1: 7})

    run_driver(SITE.replace("KEYS", 'tags: {a: {at: "ai:1"}, b: {at: "ai:2", type: int}}'), script)


def test_a_polled_value_that_is_not_online_is_passed_on_when_it_changes() -> None:
    async def script(rig: Rig) -> None:
        for value in 230.0, 231.0, 231.0, 232.0:
            rig.station.plant.points[30] = [LOST], [value], [0]
            await asyncio.sleep(10)
        assert [batch.last_values for batch in rig.shown.batches] == [{0: 230}, {0: 231}, {0: 232}]
        assert rig.shown.batches[-1].deadbands == {0: ONLY_CHANGES}

    run_driver(SITE.replace("KEYS", 'read: [{points: "ai:0", every: 3s}], tags: {a: {at: "ai:0"}}'), script)
