"""A device's `heartbeat` counts or toggles with each driver, and passes the guards of a command."""

import asyncio
import json
from unittest.mock import patch

import pytest

from driver_conformance import LAWS, SETPOINT
from driver_conformance.site import DEVICE, running_site
from gateway.config.load import ConfigErrors, load
from gateway.core.pair.duty import Duty
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.conformance.logix_controller import LogixController
from tests.conformance.modbus_device import ModbusDevice
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.s7_controller import S7Controller
from tests.conformance.slmp_controller import SlmpController
from tests.conformance.virtual import check_in_virtual_time

BY_TAG = {"tag": SETPOINT}
BY_ADDRESS = {"at": "hr:1"}  # that of `SETPOINT`
CONTROLLERS = [
    pytest.param(adapter, BY_TAG, marks=pytest.mark.slow)
    for adapter in (S7Controller, LogixController, OpcUaServer, SlmpController)
]


def check(scenario, adapter_class, heartbeat, *, duty=Duty.SINGLE, tags=(), **keys):
    def edit(configuration):
        device = configuration["devices"][DEVICE]
        device.update(keys, heartbeat={"every": "1s", **heartbeat})
        device["tags"].update(tags)
        del configuration["links"]["server"], configuration["expose"]

    async def law(adapter):
        async with running_site(adapter, edit, duty=duty) as site:
            await scenario(site)

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", adapter_class)


async def beats(site, seconds):
    site.adapter.writes.clear()
    await asyncio.sleep(seconds)
    return [value for tag, value in site.adapter.writes if tag == SETPOINT]


async def warnings(site):
    return [text for text in (await site.get("/v1/status"))["health"]["warnings"] if "heartbeat" in text]


@pytest.mark.parametrize(("adapter_class", "output"), [(ModbusDevice, BY_ADDRESS), *CONTROLLERS])
def test_it_counts_and_stops_for_an_inhibit_and_an_outage(adapter_class, output):
    async def scenario(site):
        assert (await beats(site, 6.5))[:5] == [1, 2, 3, 1, 2]
        await site.override("inhibit", SETPOINT)
        assert not await beats(site, 5)
        (warning,) = await warnings(site)
        assert warning.startswith("the heartbeat of device has stopped: ")
        assert "inhibited by operator" in warning
        await site.override("release", SETPOINT)
        assert len(await beats(site, 4)) == 4
        site.adapter.cable.cut()
        await asyncio.sleep(20)
        assert not await warnings(site), "the link reports the outage"
        site.adapter.resume()
        await site.wait_until(lambda: len(site.adapter.writes) > 4, 90, "no heartbeat")
        assert len(await beats(site, 4)) == 4, "missed beats are skipped"
        status = (await site.get("/v1/status"))["commands"]
        assert not status["failures"]
        assert not any(path.stat().st_size for path in site.adapter.folder.glob("state/audit/[cbr]*"))

    check(scenario, adapter_class, {**output, "first": 1, "last": 3})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("adapter_class", "output", "expect"),
    [
        (ModbusDevice, BY_ADDRESS, {"at": "hr:100", "covers": "hr:1"}),
        (ModbusDevice, BY_TAG, {"at": "hr:100"}),
        (S7Controller, BY_TAG, {"at": "DB1.DBW60"}),
    ],
)
def test_nothing_is_written_while_expect_fails(adapter_class, output, expect):
    async def scenario(site):
        place = (100,) if adapter_class is ModbusDevice else (1, 60)
        assert not await beats(site, 3.5)
        assert "the map does not fit the device (version)" in (await warnings(site))[0]
        site.adapter.store(*place, (7).to_bytes(2))
        assert await beats(site, 3) == [0, 1, 2]
        assert not await warnings(site)
        site.adapter.store(*place, (8).to_bytes(2))
        assert not await beats(site, 3)

    check(scenario, adapter_class, output, expect={"version": {**expect, "values": [7]}})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("adapter_class", "tags", "expected"),
    [
        (LogixController, {}, [126, 127, 126, 127]),  # a SINT
        (
            ModbusDevice,
            {SETPOINT: {"at": "hr:1", "type": "int16", "write": {"max": 128}}},
            [126, 127, 128, 126],
        ),
    ],
)
def test_the_count_starts_again_at_the_highest_value_of_the_tag(adapter_class, tags, expected):
    async def scenario(site):
        assert (await beats(site, 5.5))[:4] == expected
        assert not await warnings(site)

    check(scenario, adapter_class, {**BY_TAG, "first": 126}, tags=tags)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("adapter_class", "output", "bit", "tags"),
    [
        (ModbusDevice, {"at": "co:0"}, "valve", {}),
        (S7Controller, {"tag": "life"}, "brake", {"life": {"at": "DB1.DBX58.0", "write": {}}}),
        (SlmpController, {"tag": "life"}, "brake", {"life": {"at": "M17", "write": {}}}),
    ],
)
def test_a_bit_toggles_and_nothing_else_changes(adapter_class, output, bit, tags):
    async def scenario(site):
        before = site.adapter.device_state()
        await asyncio.sleep(5.5)
        states = site.adapter.recorded_states[:4]
        assert states == [{**before, bit: is_on} for is_on in (False, True, False, True)]

    check(scenario, adapter_class, output, tags=tags)


@pytest.mark.slow
def test_a_takeover_starts_it_at_once_and_a_reload_keeps_its_count():
    async def scenario(site):
        assert not await beats(site, 5.5)
        site.gate.set_duty(Duty.ACTIVE)
        site.gate.partner_writes.expect()
        assert await beats(site, 1) == [0]
        await site.reload({**site.adapter.device()["tags"], "more": {"at": "DB1.DBB60"}})
        assert await beats(site, 21) == [1, 2]
        site.gate.set_duty(Duty.STANDBY)
        assert not await beats(site, 21)
        assert not await warnings(site)

    check(scenario, S7Controller, {**BY_TAG, "every": "10s"}, duty=Duty.STANDBY)


@pytest.mark.slow
def test_an_address_keeps_its_function_and_is_neither_shifted_nor_read():
    async def scenario(site):
        requests, respond = [], site.adapter.respond
        site.adapter.respond = lambda pdu: requests.append(bytes(pdu)) or respond(pdu)
        await asyncio.sleep(2.5)
        own = {request[:3] for request in requests if request[1:3] == (400).to_bytes(2)}
        assert own == {b"\x06\x01\x90"}

    check(scenario, ModbusDevice, {"at": "hr:400"}, shift=3, write_function="multiple")


def test_a_disabled_device_gets_none():
    async def scenario(site):
        assert not await beats(site, 3)
        assert not await warnings(site)

    check(scenario, ModbusDevice, BY_TAG, enabled=False)


@pytest.mark.parametrize(
    ("heartbeat", "tag", "message"),
    [
        ({"tag": "lif"}, {}, "no tag 'lif'"),
        ({}, {}, "neither tag nor at"),
        ({"tag": "life", "at": "hr:1"}, {}, "both tag and at"),
        ({"at": "ir:1"}, {}, "a writable address"),
        ({"tag": "life", "first": 3, "last": 3}, {}, "first less than last"),
        ({"tag": "life"}, {"write": None}, "the read-only tag life"),
        ({"tag": "life"}, {"type": "string", "length": 2}, "the string tag life"),
        ({"tag": "life"}, {"at": "co:1", "type": "bool", "write": {"pulse": "1s"}}, "no pulse"),
        ({"tag": "life"}, {"write": {"min": 1}}, "within the limits of life"),
    ],
)
def test_check_names_a_heartbeat_that_cannot_work(tmp_path, heartbeat, tag, message):
    keys = {"at": "hr:1", "type": "uint16", "write": {}, **tag}
    tags = {"life": {key: value for key, value in keys.items() if value is not None}}
    device = {"link": "l", "unit": 1, "heartbeat": {"every": "1s", **heartbeat}, "tags": tags}
    site = {"version": 1, "gateway": {"name": "g"}, "links": {"l": {"driver": "modbus", "host": "127.0.0.1"}}}
    (tmp_path / "gateway.yaml").write_text(json.dumps(site | {"devices": {"d": device}}))
    with pytest.raises(ConfigErrors, match=message):
        compile_site(load(tmp_path, kinds()))
