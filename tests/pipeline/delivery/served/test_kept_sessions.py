"""An edit keeps the centres' sessions, unless it changes their link or their addresses."""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.wire.events import Received
from drivers.dnp3.wire.terms import Indications
from gateway.api.ports import Configuration
from tests.pipeline.delivery.served.feeder import FIRST, TRIP, Feeder
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("kind", ["iec104", "dnp3"])]
NOTE = "The server scada restarts, and disconnects its clients"


async def apply(feeder, *edits):
    """Reload with the edits, and return the plan."""
    for edit in edits:
        feeder.edit(*edit)
    gateway, text = feeder.site.gateway, (feeder.site.config / "gateway.yaml").read_bytes()
    review = await gateway._ports.host(Configuration).try_out({"gateway.yaml": text})
    assert await gateway._reloader.reload() == ()
    return str(review.effect.plan)


def test_an_edit_during_a_backlog_keeps_the_session_and_every_event(tmp_path, kind):
    added = "{at: 9, type: float}" if kind == "iec104" else '{at: "ai:9"}'

    async def story():
        feeder = Feeder(tmp_path, kind)
        async with feeder.running():
            await feeder.measure(100)
            centre = await feeder.connect()
            await centre.rest(2)
            centre.events.clear()
            feeder.site.plant.registers[1] |= dict.fromkeys(range(FIRST, FIRST + 50), 100) | {60: 42}
            plan = await apply(
                feeder,
                (
                    'trip: {at: "co:51"',
                    'extra: {at: "hr:60", type: uint16}, trip: {description: Trip, at: "co:51"',
                ),
                ("bay/trip:", f"bay/extra: {added}, bay/trip:"),
            )
            assert NOTE not in plan
            await centre.rest(1)
            assert len(centre.events_at(FIRST)) < 100
            await feeder.toggle()
            await centre.until(lambda: centre.events_at(TRIP), within_s=2)
            await centre.rest(20)
            assert not centre.is_cut
            received = [event for event in centre.events if isinstance(event, Received)]
            assert not any(event.indications & Indications.DEVICE_RESTART for event in received)
            assert centre.events_at(FIRST)[:100] == feeder.events[FIRST]
            assert centre.events_at(9) == [42]
            centre.ask_for_all()
            await centre.rest(2)
            answers = {at: value for at, value, is_event in centre.log() if not is_event}
            assert (answers[9], answers[TRIP], answers[FIRST]) == (42, 1, 100)

    run(story())


@pytest.mark.diagonal
@pytest.mark.parametrize("is_away", [False, True])
@pytest.mark.parametrize("name", ["trip", "alarm"])
def test_an_edit_of_a_device_repeats_no_state(tmp_path, kind, is_away, name):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running():
            centre = await feeder.connect()
            if is_away:
                await centre.leave()
            await feeder.toggle()
            extra = f'extra: {{at: "hr:60", type: uint16}}, {name}: {{at: "co:51"'
            await apply(feeder, ('trip: {at: "co:51"', extra), ("bay/trip:", f"bay/{name}:"))
            await asyncio.sleep(2)
            centre = await feeder.connect() if is_away else centre
            await centre.rest(5)
            assert centre.events_at(TRIP) == [1]

    run(story())


@pytest.mark.diagonal
@pytest.mark.parametrize(
    ("edit", "reason"),
    [
        (("listen: 127.0.0.1", "listen: 127.0.0.1, connections: 5"), "its link or its stations change"),
        (("bay/earth:", "d1/flag:"), "serves another field point"),
        (("stride: 1", "stride: 1, scale: 2"), "has another type, scale or expr"),
        (('at: "co:52"', 'at: "co:52", priority: alarm'), ""),
        (('at: "hr:100"', 'at: "hr:100", priority: alarm'), "sends its events through another queue"),
    ],
)
def test_the_plan_says_when_the_session_ends(tmp_path, kind, edit, reason):
    async def story():
        feeder = Feeder(tmp_path, kind, measurements=2)
        async with feeder.running():
            centre = await feeder.connect()
            await centre.rest(2)
            plan = await apply(feeder, edit)
            await centre.rest(2)
            assert centre.is_cut is (NOTE in plan) is bool(reason)
            assert reason in plan

    run(story())
