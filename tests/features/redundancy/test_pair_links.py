"""Shared and exclusive links, and the standby's servers."""

import asyncio
import copy
import struct
from contextlib import closing, suppress

import pytest

from gateway.config.load import load
from gateway.config.models import Link
from gateway.core.errors import ConfigError
from gateway.core.pair.duty import Output
from gateway.pipeline.plan.kinds import kinds
from tests.features.redundancy.rig import SITE, PairRig, member_of
from tests.simulation.gateway.parts.modbus import frame, read_frame
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


def link_model(folder, keys):
    (folder / "gateway.yaml").write_text(
        f"version: 1\ngateway: {{name: g}}\nlinks: {{a: {{driver: {keys}}}}}\n"
    )
    return load(folder, kinds()).links["a"].model


@pytest.mark.parametrize(
    ("keys", "output"),
    [
        ("modbus, host: plc", None),
        ("modbus, host: plc, shared: false", Output.SESSION),
        ("modbus, host: 'plc:4001', transport: rtu_over_tcp", Output.BUS),
        ("modbus, port: /dev/ttyS9, transport: rtu, serial: 9600-8N1", Output.BUS),
        ("dnp3, host: rtu", Output.SESSION),
        ("dnp3, host: rtu, shared_line: true", Output.BUS),
        ("iec104, host: rtu", Output.SESSION),
        ("iec104, host: rtu, shared: true", None),
        ("can, channel: can0", Output.BUS),
        ("can, channel: can0, listen_only: true", None),
        ("mqtt, url: 'mqtt://broker'", Output.SESSION),
        ("mqtt, url: 'mqtt://broker', client_id: north", Output.SESSION),
    ],
)
def test_declarations(tmp_path, keys, output):
    assert link_model(tmp_path, keys).needed_output() is output


def test_a_plug_in_that_declares_nothing_runs_only_on_the_active_gateway():
    assert Link(driver="other").needed_output() is Output.WRITE


@pytest.mark.parametrize(
    "keys",
    ["can, channel: can0", "mqtt, url: 'mqtt://b', client_id: a", "sparkplug, url: 'mqtt://b', host_id: a"],
)
def test_a_link_that_cannot_only_read_cannot_be_shared(tmp_path, keys):
    with pytest.raises(ConfigError, match="found a shared link"):
        link_model(tmp_path, f"{keys}, shared: true")


@pytest.mark.simulation
def test_an_exclusive_link_moves_with_the_role_and_its_gap_is_published(tmp_path):
    class Rig(PairRig):
        async def _serve_plc(self, reader, writer):
            events.append(("open", member := member_of(writer)))
            await super()._serve_plc(reader, writer)
            events.append(("close", member))

    async def main():
        async with Rig(tmp_path, site) as rig:
            await asyncio.sleep(3)
            events.clear()
            rig.messages.clear()
            await rig.switch()
            await asyncio.sleep(3)
            assert events == [("close", 1), ("open", 2)]
            payloads = [
                item.payload for item in rig.messages if (item.member, item.topic) == (2, "north/plc")
            ]
            assert b"bad" in payloads[0], payloads
            assert b"bad" not in payloads[-1], payloads
            assert (await rig[1].request("GET", "/healthz")).status == 200
            await rig[2].kill()
            await rig.until(lambda: events[-1] == ("open", 1), 8)

    site, events = copy.deepcopy(SITE), []
    site["links"]["plc"]["shared"] = False
    run(main())


@pytest.mark.simulation
def test_the_standby_serves_values_and_rejects_writes(tmp_path):
    def site(member):
        config = copy.deepcopy(SITE)
        config["links"]["scada"] = {
            "driver": "modbus",
            "role": "server",
            "listen": f"127.0.0.1:{5500 + member}",
        }
        points = {"plc/setpoint": {"at": "hr:0", "type": "uint16", "write": True}}
        config["expose"] = [{"link": "scada", "unit": 1, "points": points}]
        return config

    async def request(member, function, word):
        reader, writer = await asyncio.open_connection("127.0.0.1", 5500 + member)
        with closing(writer):
            writer.write(frame(1, struct.pack(">BHH", function, 0, word)))
            return (await read_frame(reader))[1]

    async def main():
        async with PairRig(tmp_path, site) as rig:
            await asyncio.sleep(3)
            assert (await request(1, 6, 7))[0] == 6
            assert await request(2, 6, 8) == bytes([0x86, 4])
            await asyncio.sleep(2)
            assert await request(2, 3, 1) == bytes([3, 2, 0, 7])
            assert [write.value for write in rig.writes] == [7]

    run(main())


@pytest.mark.simulation
def test_a_disabled_device_keeps_its_exclusive_link_closed_and_is_no_fault(tmp_path):
    class Rig(PairRig):
        async def _serve_plc(self, reader, writer):
            connections.append(member_of(writer))
            await super()._serve_plc(reader, writer)

    async def main():
        async with Rig(tmp_path, site) as rig:
            await rig.switch()
            await asyncio.sleep(20)  # a lost exclusive link would be tested, or move the role
            assert (rig.active(), connections) == (2, [])
            for member in (1, 2):
                assert (await rig[member].request("GET", "/healthz")).status == 200
            assert b"blocked" in [item.payload for item in rig.messages if item.topic == "north/plc"][-1]

            site["devices"]["plc"]["enabled"] = True
            rig.configure(1)
            assert await rig[1].reload() == ()
            await rig.until(lambda: rig.ports(2).read("plc", "count").quality == 0)
            assert connections == [2]

    site, connections = copy.deepcopy(SITE) | {"redundancy": {"switch_after": "2s"}}, []
    site["links"]["plc"]["shared"] = False
    site["devices"]["plc"]["enabled"] = False
    run(main())


@pytest.mark.simulation
def test_the_role_stays_if_neither_gateway_reaches_the_broker_of_a_link(tmp_path):
    async def main():
        rig = PairRig(tmp_path, site)
        await asyncio.start_server(rig._serve_broker, port=1884)
        async with rig:
            await asyncio.sleep(3)
            rig.cut(1, 1884)
            rig.cut(2, 1884)
            status = rig.service(1).status
            await rig.until(lambda: all(item.faults == ("device meter",) for item in status().gateways), 120)
            assert rig.active() == 1
            rig.heal()
            rig.cut(1, 1884)
            await rig.until_active(2, 120)

    site = {
        "links": {"field": {"driver": "mqtt", "url": "mqtt://127.0.0.1:1884", "keep_alive": "5s"}},
        "devices": {"meter": {"link": "field", "topic": "in", "tags": {"n": {"at": "n", "type": "int"}}}},
        "redundancy": {"switch_after": "5s"},
    }
    run(main())


@pytest.mark.simulation
def test_a_reload_reopens_a_link_only_if_its_devices_need_another_duty(tmp_path):
    async def serve(reader, writer):
        connections.append(member_of(writer))
        with closing(writer), suppress(OSError):
            writer.write(b"1\n")
            while await reader.read(100):
                writer.write(b"1\n")

    async def main():
        rig = PairRig(tmp_path, site)
        await asyncio.start_server(serve, port=4001)
        async with rig:
            for keys, reopened in (({"stale_after": "1h"}, []), ({"request": "SI"}, [1])):
                await asyncio.sleep(3)
                connections.clear()
                scale.update(keys)
                rig.configure(1)
                assert await rig[1].reload() == ()
                await asyncio.sleep(3)
                assert connections == reopened

    scale, connections = {"link": "line", "tags": {"weight": {"type": "float"}}}, []
    site = {"links": {"line": {"driver": "text", "host": "127.0.0.1:4001"}}, "devices": {"scale": scale}}
    run(main())
