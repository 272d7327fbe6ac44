"""The controlling station reports a link as up, and a value as good, only while data flows."""

from __future__ import annotations

import asyncio

from drivers.iec104.wire.asdu import confirmation
from drivers.iec104.wire.terms import Cause
from gateway.core.command import Outcome
from tests.aio.memory import Wire
from tests.drivers.iec104 import command_rig as commands
from tests.drivers.iec104.driver_rig import site, voltage, wait_until_started, with_values
from tests.drivers.iec104.plant import Rig, Station, driven
from tests.support.virtual_time import now_ns


def state(rig: Rig) -> str:
    report = rig.driver.report(now_ns())
    return f"{report.state.value}: {report.reason}"


def test_a_link_is_not_up_before_startdt_is_confirmed() -> None:
    class Silent(Station):
        def _on_data(self, wire: Wire, data: bytes) -> None:
            """Accept the connection and send nothing."""

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5)
        assert state(rig).startswith("connecting")
        assert "STARTDT" in state(rig)

    driven(site(), script, station=Silent)


def test_link_is_not_up_until_interrogation_succeeds() -> None:
    async def script(rig: Rig) -> None:
        rig.station.answers = lambda _asdu: []
        await asyncio.sleep(5)
        assert state(rig).startswith("connecting")
        await asyncio.sleep(60)
        assert state(rig).startswith(
            "down: connected, but no station sends values: interrogation: timed out waiting for conf"
        )
        rig.station.answers = lambda asdu: [confirmation(asdu, negative=True)]
        await asyncio.sleep(60)
        assert state(rig).startswith("down")
        rig.station.answers = rig.station.confirm
        await asyncio.sleep(60)
        assert state(rig) == "up: "

    driven(site(), script, station=with_values)


def test_a_periodic_value_that_stops_becomes_stale_and_good_again() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        for _ in range(2):
            for _ in range(20):
                rig.station.peer.send(voltage(7.0, cause=Cause.PERIODIC))
                await asyncio.sleep(2)
                assert rig.shown.points["rtu/voltage"] == (7.0, "good")
            await asyncio.sleep(13)
            assert rig.shown.points["rtu/voltage"] == (7.0, "good")
            await asyncio.sleep(3)
            assert rig.shown.points == {
                "rtu/voltage": (7.0, "uncertain/stale"),
                "rtu/breaker": (True, "good"),
            }

    driven(site(), script, station=with_values)


def test_rejection_that_may_belong_to_earlier_command_is_unknown() -> None:
    async def script(rig: Rig) -> None:
        await commands.wait_until_started(rig)
        assert (await rig.command("breaker", 1)).outcome is Outcome.UNKNOWN
        rig.station.answers = lambda asdu: [confirmation(asdu, negative=True)]
        assert (await rig.command("breaker", 1)).outcome is Outcome.UNKNOWN
        assert (await rig.command("breaker", 1)).outcome is Outcome.REJECTED

    driven(commands.SITE % "", script, station=commands.station_factory(lambda _asdu: []))
