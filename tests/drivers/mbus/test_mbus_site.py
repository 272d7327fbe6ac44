"""A whole gateway reads a bus with its default settings, in virtual time."""

import asyncio
import json
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest

from driver_conformance.site import LINK, running_site
from driver_conformance.suite import LAWS
from drivers.mbus.driver import BURST_MAX
from drivers.mbus.tools.meters import encode_record
from gateway.pipeline.plan.meters import site_meters
from tests.conformance.mbus_meter import MbusMeter
from tests.conformance.virtual import check_in_virtual_time
from tests.drivers.mbus.mbus_rig import NUMBER, meter_with
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.integration


def in_virtual_time(scenario):
    with patch.dict(LAWS, scenario=scenario):
        check_in_virtual_time("scenario", MbusMeter)


@asynccontextmanager
async def site_with(adapter, meters, devices):
    adapter.bus.meters[:] = meters

    def edit(configuration):
        configuration["devices"] = {name: {"link": LINK, **keys} for name, keys in devices.items()}
        del configuration["publish"][1:], configuration["expose"], configuration["links"]["server"]

    async with running_site(adapter, edit) as site:
        yield site


def latest(site, tag, device="device"):
    return next(((message["v"], message["q"]) for message in reversed(site.messages(tag, device))), None)


async def shows(site, tag, value, quality="good", device="device", within_s=30):
    await site.wait_until(
        lambda: latest(site, tag, device) == (value, quality), within_s, f"{tag} is not {value}"
    )


def test_discovered_totals_are_meters_with_their_medium_and_unit():
    async def scenario(adapter):
        heat = meter_with({"energy-gj": 12.5, "volume": 3, "energy-gj-storage-1": 9}, "00000001")
        heat.records["unknown"] = bytes.fromhex("01ff13 04")
        meters = [heat, meter_with({"volume": 7.25, "power": 1}, "00000002", medium=6)]
        devices = {"heat": {"number": 1, "match": "*"}, "hot": {"number": 2, "match": ["*", "!p*"]}}
        async with site_with(adapter, meters, devices) as site:
            await shows(site, "volume", 7.25, device="hot")
            await shows(site, "serial-number", "00000001", device="heat")
            running = site._gateway.links.site
            billed = {
                name: (tag.model.meter.medium, tag.point.unit) for name, tag in site_meters(running).items()
            }
            assert billed == {"heat/energy-gj": ("heat", "GJ"), "hot/volume": ("hot-water", "m³")}
            assert list(running.devices["hot"].tags) == ["volume", "status", "serial-number"]
            assert not [name for name in running.devices["heat"].tags if "vendor" in name]
            await asyncio.sleep(60)
            assert [meter.readouts for meter in meters] == [2, 2]
            assert site.compiled_link.periods_ns == dict.fromkeys(site.compiled_link.layouts, 3600 * 10**9)

    in_virtual_time(scenario)


def test_step_to_a_replaced_meter_is_not_counted():
    tags = {"energy": {"at": "energy", "scan": "slow"}, "used": {"expr": "delta(energy)", "every": "5m"}}

    async def count(site, meter, readings):
        for reading in readings:
            meter.records["energy"] = encode_record("energy", reading)
            await shows(site, "energy", reading)

    async def scenario(adapter):
        old, new = meter_with({"energy": 8000}, address=3), meter_with({"energy": 8300}, "87654321", 3)
        async with site_with(
            adapter, [old], {"device": {"number": NUMBER, "address": 3, "tags": tags}}
        ) as site:
            await count(site, old, (8000, 8010))
            adapter.bus.meters[:] = [new]
            await shows(site, "energy", None, "bad/config-fault")
            assert "found meter 87654321, expected 12345678" in (await site.link_status())["device_reason"]
            file = adapter.folder / "gateway.yaml"
            file.write_text(file.read_text().replace(json.dumps(NUMBER), "87654321"))
            await site.reload(tags)
            await count(site, new, (8300, 8305))
            await asyncio.sleep(310)
            assert sum(message["v"] or 0 for message in site.messages("used")) == 15

    in_virtual_time(scenario)


def test_converter_that_closes_idle_connections_costs_no_value_and_no_readout():
    async def scenario(adapter):
        meter = meter_with({"volume": 1})
        async with site_with(
            adapter, [meter], {"device": {"number": NUMBER, "tags": {"v": {"at": "volume"}}}}
        ) as site:
            for _ in range(4):
                await asyncio.sleep(20)
                for writer in adapter.bus.writers:
                    writer.close()
            await asyncio.sleep(5)
            assert [(message["v"], message["q"]) for message in site.messages("v")] == [(1, "good")]
            assert meter.readouts == 1
            assert site.compiled_link.devices["device"].tags["v"].point.unit == "m³"

    in_virtual_time(scenario)


def test_connection_that_stays_silent_is_replaced():
    async def scenario(adapter):
        meter, tags = meter_with({"volume": 1}), {"v": {"at": "volume", "scan": "slow"}}
        async with site_with(adapter, [meter], {"device": {"number": NUMBER, "tags": tags}}) as site:
            await shows(site, "v", 1)
            hung = set(adapter.bus.writers)
            adapter.bus.alter = lambda _request, response: b"" if hung & adapter.bus.writers else response
            await shows(site, "v", None, "bad/comm-lost")
            await shows(site, "v", 1)

    in_virtual_time(scenario)


@reaches("drivers.mbus.driver.BURST_MAX")
def test_readouts_beyond_the_scans_are_limited():
    async def scenario(adapter):
        meter, tags = meter_with({"volume": 1}), {"v": {"at": "volume", "scan": "2m"}}
        async with site_with(adapter, [meter], {"device": {"number": NUMBER, "tags": tags}}) as site:
            for _ in range(40):
                site.driver.read_now("device")
                await asyncio.sleep(1)
            assert meter.readouts == BURST_MAX
            assert "device waits to spare the battery" in (await site.link_status())["warning"]
            meter.records["volume"] = encode_record("volume", 2)
            await shows(site, "v", 2, within_s=60)

    in_virtual_time(scenario)


def test_old_value_of_a_radio_converter_has_its_own_time():
    async def scenario(adapter):
        meter, tags = meter_with({"volume": 1, "actuality-duration": 900}), {"v": {"at": "volume"}}
        async with site_with(adapter, [meter], {"device": {"number": NUMBER, "tags": tags}}) as site:
            await shows(site, "v", 1)
            assert site.now_ms() - site.messages("v")[0]["t"] == pytest.approx(900_000, abs=2000)

    in_virtual_time(scenario)


def test_change_does_not_wait_for_the_meters_at_the_end_of_a_long_round():
    async def scenario(adapter):
        meters = [meter_with({"volume": n}, f"{n:08}") for n in range(1, 4)]
        devices = {f"m{n}": {"number": n, "tags": {"v": {"at": "volume"}}} for n in range(1, 4)}
        adapter.bus.character_s = 0.05
        async with site_with(adapter, meters, devices) as site:
            await site.wait_until(lambda: sum(meter.readouts for meter in meters) == 2, 30, "no readouts")
            (link,) = (await site.get("/v1/status"))["links"]
            states = sorted((device["state"], device.get("is_waiting", False)) for device in link["devices"])
            assert (link["state"], states) == ("up", [("ok", False), ("unknown", True), ("unknown", True)])

    in_virtual_time(scenario)


@pytest.mark.parametrize("count", [20, pytest.param(250, marks=pytest.mark.long)])
def test_full_bus_is_discovered_with_one_reload_although_a_meter_is_silent(count):
    async def scenario(adapter):
        meters = [meter_with({"volume": n}, f"{n:08}", n, medium=7) for n in range(1, count + 1)]
        devices = {f"m{n}": {"number": n, "match": "volume"} for n in range(count + 1)}
        adapter.bus.character_s = 11 / 2400
        async with site_with(adapter, meters, devices) as site:
            for number in range(1, count + 1):
                await shows(site, "volume", number, device=f"m{number}", within_s=300)
            assert {meter.readouts for meter in meters} == {2}
            status = await site.link_status()
            assert status["state"] == "up"
            assert "no response from meter 00000000" in status["device_reason"]

    in_virtual_time(scenario)
