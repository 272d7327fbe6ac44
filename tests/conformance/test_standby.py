"""The writes that drivers make without a command, and their exclusive links, for each duty of a gateway."""

import asyncio
from unittest.mock import patch

import pytest

from driver_conformance import LEVEL, SETPOINT
from driver_conformance.site import DEVICE, running_site
from driver_conformance.suite import LAWS
from drivers.dnp3.wire.terms import Function
from drivers.opcua.wire.values import NodeId
from gateway.core.pair.duty import Duty
from tests.conformance.can_nodes import CanOpenNode
from tests.conformance.dnp3_outstation import Dnp3Outstation
from tests.conformance.iec104_station import Iec104Station
from tests.conformance.modbus_device import ADDRESSES, ModbusDevice
from tests.conformance.opcua_server import OpcUaServer
from tests.conformance.text_device import PolledInstrument
from tests.conformance.virtual import check_in_virtual_time

SERVICE_LEVEL = NodeId(0, 2267)


def check(scenario, adapter_class, duty, device=(), **link):
    async def law(adapter):
        async with running_site(
            adapter, lambda site: site["devices"][DEVICE].update(device), duty=duty, **link
        ) as site:
            await scenario(site)

    with patch.dict(LAWS, scenario=law):
        check_in_virtual_time("scenario", adapter_class)


class WatchedStation(Iec104Station):
    def handle(self, connection, type_id, body):
        if type_id == 103 or (type_id == 101 and body[3] >> 6):
            self.writes.append("clock" if type_id == 103 else "freeze")
        super().handle(connection, type_id, body)


class WatchedOutstation(Dnp3Outstation):
    async def start(self, stack):
        await super().start(stack)
        receive = self.channel.receive

        def record(data, now_ns):
            # the function code follows the link header and two control octets
            for frame in data.split(b"\x05\x64")[1:]:
                if len(frame) > 10 and frame[10] not in {0, 1, 20, 21}:
                    self.writes.append(frame[10])
            return receive(data, now_ns)

        self.channel.receive = record


@pytest.mark.parametrize(
    ("adapter_class", "device", "expected"),
    [
        (ModbusDevice, {"heartbeat": {"at": f"hr:{ADDRESSES[SETPOINT]}", "every": "1s"}}, {(SETPOINT, 0)}),
        (
            WatchedStation,
            {"clock": {}, "counters": {"every": "2s", "freeze": "freeze_reset"}},
            {"clock", "freeze"},
        ),
        (
            WatchedOutstation,
            {"freeze": {"every": "2s", "clear": True}},
            {Function.WRITE, Function.FREEZE_CLEAR},
        ),
    ],
)
def test_only_the_active_gateway_writes_without_a_command(adapter_class, device, expected):
    async def scenario(site):
        writes = site.adapter.writes
        await asyncio.sleep(5)
        assert (await site.at_console(LEVEL)).is_good
        assert not writes
        site.gate.set_duty(Duty.ACTIVE, until_ns=site.adapter.clock.monotonic_ns() + 4 * 10**9)
        await asyncio.sleep(4.5)
        assert set(writes) >= expected
        writes.clear()
        await asyncio.sleep(5)
        assert not writes

    check(scenario, adapter_class, Duty.STANDBY, device, shared=True)


class WatchedInstrument(PolledInstrument):
    async def is_due(self, reader):
        is_request = await reader.readline() == b"SI\r\n"
        self.requests += is_request
        return is_request


@pytest.mark.parametrize(
    "adapter_class", [WatchedInstrument, pytest.param(CanOpenNode, marks=pytest.mark.integration)]
)
def test_a_bus_is_silent_once_the_lease_ends_even_before_its_link_is_closed(adapter_class):
    async def scenario(site):
        site.gate.set_duty(Duty.ACTIVE, until_ns=site.adapter.clock.monotonic_ns() + 3 * 10**9)
        await asyncio.sleep(3.1)
        count = site.adapter.request_count()
        await asyncio.sleep(5)
        assert site.adapter.request_count() == count > 0
        site.gate.set_duty(Duty.ACTIVE)  # a late renewal
        await asyncio.sleep(5)
        assert (await site.at_console(LEVEL)).is_good

    check(scenario, adapter_class, Duty.ACTIVE)


@pytest.mark.parametrize(
    "adapter_class", [ModbusDevice, pytest.param(OpcUaServer, marks=pytest.mark.integration)]
)
def test_an_exclusive_session_and_the_service_level_follow_the_duty(adapter_class):
    async def scenario(site):
        for duty, level, is_open in (
            (Duty.STANDBY, 100, False),
            (Duty.ACTIVE, 255, True),
            (Duty.ISOLATED_LAST_ACTIVE, 150, True),
            (Duty.ISOLATED, 50, False),
            (Duty.ACTIVE, 255, True),
        ):
            site.gate.set_duty(duty)
            tags = site.adapter.device()["tags"]
            if duty is Duty.STANDBY:  # a reload must not open the link
                await site.reload({tag: tags[tag] for tag in (LEVEL, SETPOINT)})
            await asyncio.sleep(3)
            assert (await site.read_node(SERVICE_LEVEL)).value == level
            assert (await site.at_console(LEVEL)).is_good == is_open
            assert (await site.link_status())["state"] == ("up" if is_open else "stopped")

    check(scenario, adapter_class, Duty.STANDBY, shared=False)


def test_an_isolated_gateway_survives_an_outage_but_does_not_compete_for_a_connection():
    async def scenario(site):
        await asyncio.sleep(2)
        site.gate.set_duty(Duty.ISOLATED_LAST_ACTIVE)
        for state in ("up", "stopped"):
            site.adapter.cable.cut()
            site.adapter.cable.repair()
            await asyncio.sleep(8)
            assert (await site.link_status())["state"] == state
        site.gate.set_duty(Duty.ACTIVE)
        await asyncio.sleep(2)
        assert (await site.at_console(LEVEL)).is_good

    check(scenario, Iec104Station, Duty.ACTIVE)
