"""Status events go before measurements, and nothing is lost or reordered for that."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from drivers.dnp3.exposed import Dnp3Exposed
from drivers.iec104.server_link import Iec104Exposed
from tests.pipeline.delivery.served.feeder import EARTH, KINDS, TRIP, Feeder
from tests.support.virtual_time import now_ns, run

pytestmark = pytest.mark.parametrize("kind", KINDS)


async def trip_delay_s(feeder, centre):
    started_ns, count = now_ns(), len(centre.events_at(TRIP))
    await feeder.toggle()
    await centre.until(lambda: len(centre.events_at(TRIP)) > count)
    return (now_ns() - started_ns) / 1e9


async def assert_complete(feeder, centre):
    await centre.rest(40)
    events = [(at, value) for at, value, is_event in centre.log() if is_event]
    assert [event for event in events if event[0] in {TRIP, EARTH}][-len(feeder.signals) :] == feeder.signals
    for at, values in feeder.events.items():
        if at not in {TRIP, EARTH}:
            assert [value for address, value in events if address == at and value] == values
    assert centre.state() == {at: values[-1] for at, values in feeder.events.items()}


@pytest.mark.parametrize("backlog", ["on disk", "in memory"])
def test_a_trip_overtakes_a_backlog_and_the_centre_ends_with_the_state(tmp_path, kind, backlog):
    async def story():
        feeder = Feeder(tmp_path, kind)
        async with feeder.running():
            if backlog == "in memory":
                centre = await feeder.connect()
                await centre.rest(2)
            for at in (TRIP, EARTH, TRIP):
                await feeder.measure(50)
                await feeder.toggle(at)
            if backlog == "on disk":
                centre = await feeder.connect()
            await centre.until(lambda: len(centre.events_at(TRIP)) == 2, within_s=2)
            for _ in range(3):
                assert await trip_delay_s(feeder, centre) < 1.5
                centre.ask_for_all()
                await centre.rest(0.3)
            assert len(centre.events_at(100)) < 150, "the measurements must still be waiting"
            await assert_complete(feeder, centre)

    run(story())


def test_a_trip_does_not_overtake_the_signals_in_the_queue_of_an_earlier_release(tmp_path, kind):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=20)
        model = Iec104Exposed if kind == "iec104" else Dnp3Exposed
        with patch.object(model, "is_status", new=False):  # one queue for all points
            async with feeder.running():
                for at in (TRIP, EARTH, TRIP, EARTH):
                    await feeder.measure(30)
                    await feeder.toggle(at)
        feeder.edit("name: gw", "name: gw, site: north")  # stands for the new release's `served_version`
        async with feeder.running():
            pass
        async with feeder.running():
            await feeder.toggle()
            centre = await feeder.connect()
            await centre.rest(20)
            assert centre.events_at(TRIP) == [1, 0, 0, 0, 1], "each start adds the state"
            await feeder.measure(200)
            assert await trip_delay_s(feeder, centre) < 1.5

    run(story())
