"""Connection alarms in a running gateway, with Modbus units behind one connection, in virtual time."""

import asyncio
import json
import struct

import pytest

from driver_conformance import LAWS
from driver_conformance import site as conformance_site
from driver_conformance.site import running_site
from gateway.runtime.connections import sleeping_devices
from tests.conformance.modbus_device import ModbusDevice
from tests.conformance.virtual import check_in_virtual_time

pytestmark = pytest.mark.slow

UNITS = range(1, 9)


class Bus(ModbusDevice):
    dead = ()

    async def serve(self, reader, writer):
        while True:
            transaction, _, size, unit = struct.unpack(">HHHB", await reader.readexactly(7))
            response = self.respond(await reader.readexactly(size - 1))
            if unit not in self.dead:
                writer.write(struct.pack(">HHHB", transaction, 0, len(response) + 1, unit) + response)


@pytest.fixture
def configuration():
    tags = {"level": {"at": "hr:0", "type": "uint16"}}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"unsynchronised": "trust"},
        "scan": {"normal": "5s"},
        "alarms": {"own": True},
        "devices": {f"u{unit}": {"link": "bus", "unit": unit, "tags": tags} for unit in UNITS},
    }


@pytest.fixture
def play(monkeypatch, configuration):
    def configure(bus, *_):
        configuration["links"] = {"bus": {**bus.link(), "timeout": "3s"}}
        return configuration

    def run(scenario):
        monkeypatch.setattr(conformance_site, "_configuration", configure)
        monkeypatch.setitem(LAWS, "scenario", scenario)
        check_in_virtual_time("scenario", Bus)

    return run


async def active(site, after_s):
    """Return the active alarms after a delay, without the link's summary of its devices."""
    await asyncio.sleep(after_s)
    alarms = (await site.get("/v1/alarms"))["alarms"]
    return {alarm["name"] for alarm in alarms if alarm["active"]} - {"link bus:degraded"}


async def reload(site, configuration):
    (site.adapter.folder / "gateway.yaml").write_text(json.dumps(configuration))
    assert not await site._gateway._reloader.reload()


def test_each_dead_device_has_an_alarm_until_it_responds(play, configuration):
    async def scenario(bus):
        bus.dead = {3}
        async with running_site(bus) as site:
            assert await active(site, 25) == set()
            assert await active(site, 35) == {"u3:connection lost"}
            bus.dead = {2, 3}
            assert await active(site, 60) == {"u2:connection lost", "u3:connection lost"}
        bus.dead = {3}
        async with running_site(bus) as site:
            assert await active(site, 10) == {"u2:connection lost", "u3:connection lost"}
            assert await active(site, 50) == {"u3:connection lost"}
            devices = configuration["devices"]
            devices["freezer"] = {**devices.pop("u3"), "uid": "u3"}
            await reload(site, configuration)
            assert await active(site, 10) == {"freezer:connection lost"}
            devices["u1"]["alarm"] = {"silent": "1h"}
            await reload(site, configuration | {"alarms": {"own": False}})
            assert await active(site, 1) == await active(site, 50) == set()

    play(scenario)


@pytest.mark.parametrize("is_cut", [False, True])
def test_a_dead_link_raises_one_alarm_also_while_it_fails_and_recovers(play, is_cut):
    async def scenario(bus):
        async with running_site(bus) as site:
            seen = await active(site, 10)
            bus.dead = UNITS
            if is_cut:
                bus.cable.cut()
            for _ in range(10):
                seen |= await active(site, 20)
            assert seen == {"link bus:down"}
            bus.dead = {8}
            bus.resume()
            for _ in range(60):
                seen |= (current := await active(site, 20))
                if current == {"u8:connection lost"}:
                    break
            assert seen == {"link bus:down", "u8:connection lost"}

    play(scenario)


def test_a_slowly_scanned_device_has_its_alarm_before_it_is_demoted(play, configuration):
    async def scenario(bus):
        configuration["scan"]["rare"] = "2m"
        configuration["devices"]["u1"]["tags"] = {"level": {"at": "hr:0", "type": "uint16", "scan": "rare"}}
        configuration["devices"]["u1"]["demote"] = {"after": 100}
        async with running_site(bus) as site:
            await asyncio.sleep(10)
            bus.dead = {1}
            assert await active(site, 180) == {"u1:connection lost"}

    play(scenario)


@pytest.mark.parametrize(
    ("scanned", "dead", "alarms"), [({1}, {1}, {"u1:connection lost"}), ({1, 2}, set(UNITS), set())]
)
def test_on_an_idle_link_only_a_device_that_fails_alone_is_blamed(play, configuration, scanned, dead, alarms):
    async def scenario(bus):
        configuration["scan"]["rare"] = "24h"
        for unit in set(UNITS) - scanned:
            configuration["devices"][f"u{unit}"]["defaults"] = {"scan": "rare"}
        async with running_site(bus) as site:
            await asyncio.sleep(10)
            bus.dead = dead
            assert await active(site, 100) - {"link bus:down"} == alarms

    play(scenario)


@pytest.mark.parametrize(
    ("units", "is_cut", "alarm"),
    [
        ((1, 2), False, "u1:connection lost"),
        pytest.param((1,), False, "link bus:down", marks=pytest.mark.long),
        ((1,), True, "link bus:down"),
    ],
)
def test_a_device_that_sleeps_has_its_alarm_after_a_day(
    play, configuration, monkeypatch, units, is_cut, alarm
):
    monkeypatch.setattr(sleeping_devices, "SLEEP_MAX_NS", 600 * 10**9)
    devices = configuration["devices"] = {f"u{unit}": configuration["devices"][f"u{unit}"] for unit in units}
    devices["u1"]["sleeps"] = True

    async def sleep_for(bus, site, seconds):
        bus.dead = {1}
        if is_cut:
            bus.cable.cut()
        for _ in range(seconds // 20):
            assert await active(site, 20) == set()
        status = await site.get("/v1/status")
        assert (status["attention"]["verdict"], status["attention"]["neutral_tags"]) == (
            "ok",
            {"not_measured_now": 1},
        )
        assert not [item for item in (await site.get("/v1/alarms"))["alarms"] if item["active"]]
        assert '"bad/comm-lost"' in json.dumps(await site.get("/v1/points"))

    async def scenario(bus):
        async with running_site(bus) as site:
            await asyncio.sleep(10)
            await sleep_for(bus, site, 400)
            bus.dead = ()
            bus.resume()
            await asyncio.sleep(200)
            await sleep_for(bus, site, 500)
            assert await active(site, 240) == {alarm}
            assert (await site.get("/v1/status"))["attention"]["verdict"] == "fault"
        async with running_site(bus) as site:  # a restart does not silence it
            for _ in range(10):
                assert await active(site, 30) == {alarm}
            assert (await site.get("/v1/status"))["attention"]["verdict"] == "fault"
            bus.dead = ()
            bus.resume()
            assert await active(site, 300) == set()
            await sleep_for(bus, site, 200)
        async with running_site(bus) as site:  # and one at night raises none
            await sleep_for(bus, site, 200)

    play(scenario)


def test_a_dead_link_has_its_alarm_if_only_some_of_its_devices_sleep(play, configuration):
    async def scenario(bus):
        configuration["devices"]["u1"]["sleeps"] = True
        async with running_site(bus) as site:
            await asyncio.sleep(10)
            bus.cable.cut()
            assert await active(site, 200) == {"link bus:down"}

    play(scenario)
