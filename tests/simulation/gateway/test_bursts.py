"""A whole gateway writes a burst of set-points through the Modbus driver, and keeps reading meanwhile."""

from __future__ import annotations

import asyncio
import json
import struct
from contextlib import asynccontextmanager, closing, suppress
from itertools import pairwise

import pytest

from gateway.pipeline.commands.point_queue import IN_FLIGHT_MAX
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import Network
from tests.simulation.gateway.parts.modbus import READ
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

RESPONSE_S = 0.05


class Park:
    """Inverters behind Modbus gateways, and a broker. The rule has no `reply`."""

    def __init__(self, folder, *, lines, inverters, tags):
        self.machine = Machine(1, folder, network=Network("bursts"))
        self.writes, self.read_s, self.clients = set(), [], []
        self.ports = range(5020, 5020 + lines)
        points = {f"sp{n}": {"at": f"hr:{n}", "type": "uint16", "write": {}} for n in range(tags)}
        self.targets = [
            f"i{port}-{n}/{tag}" for port in self.ports for n in range(inverters) for tag in points
        ]
        site = {
            "version": 1,
            "gateway": {"name": "park"},
            "links": {f"l{port}": {"driver": "modbus", "host": f"127.0.0.1:{port}"} for port in self.ports},
            "templates": {"inverter": {"defaults": {"scan": "10s"}, "tags": points}},
            "devices": {
                f"i{port}-{n}": {"link": f"l{port}", "unit": n + 1, "use": "inverter"}
                for port in self.ports
                for n in range(inverters)
            },
            "uplinks": {"cloud": {"kind": "mqtt", "url": "mqtt://127.0.0.1:1883"}},
            "commands": [{"uplink": "cloud", "topic": "set"}],
        }
        self.machine.configure("".join(f"{key}: {json.dumps(value)}\n" for key, value in site.items()))

    @asynccontextmanager
    async def running(self):
        for port in self.ports:
            await asyncio.start_server(self._serve_line, port=port)
        await asyncio.start_server(self._serve_broker, port=1883)
        await self.machine.start()
        try:
            await asyncio.sleep(4)
            yield self
        finally:
            await self.machine.kill()

    def send(self, targets):
        for target in targets:
            device, tag = target.split("/")
            self.clients[-1].publish("set", json.dumps({"device": device, "tag": tag, "v": 60}).encode())

    async def health(self):
        return (await self.machine.request("GET", "/healthz")).json()

    async def _serve_line(self, reader, writer):
        with closing(writer), suppress(EOFError, OSError):
            while True:
                request = await reader.readexactly(12)
                transaction, _, _, unit, function, address, word = struct.unpack(">HHHBBHH", request)
                await asyncio.sleep(RESPONSE_S)
                if function == READ:
                    self.read_s.append(asyncio.get_running_loop().time())
                    writer.write(
                        struct.pack(f">HHHBBB{2 * word}x", transaction, 0, 3 + 2 * word, unit, READ, 2 * word)
                    )
                else:
                    self.writes.add((id(writer), unit, address))
                    writer.write(request)

    async def _serve_broker(self, reader, writer):
        self.clients.append(client := BrokerConnection(writer, lambda _topic, _payload: True))
        with closing(writer), suppress(EOFError, OSError):
            while True:
                await client.serve_packet(reader)


@pytest.mark.parametrize(("lines", "inverters", "tags"), [(5, 200, 1), (1, 1, 300)])
def test_every_set_point_is_written(tmp_path, lines, inverters, tags):
    async def main():
        async with Park(tmp_path, lines=lines, inverters=inverters, tags=tags).running() as park:
            loop = asyncio.get_running_loop()
            times_s = [loop.time()]
            park.send(park.targets)
            async with asyncio.timeout(60):
                while len(park.writes) < len(park.targets):  # noqa: ASYNC110 - virtual time
                    await asyncio.sleep(0.5)
            times_s += [*(at_s for at_s in park.read_s if at_s > times_s[0]), loop.time()]
            assert max(later - earlier for earlier, later in pairwise(times_s)) < 2
            assert (await park.machine.request("GET", "/v1/status")).json()["commands"]["failures"] == []

    run(main())


@reaches("gateway.pipeline.commands.point_queue.IN_FLIGHT_MAX")
def test_health_warns_of_commands_above_the_limit(tmp_path):
    async def main():
        async with Park(tmp_path, lines=1, inverters=1, tags=300).running() as park:
            park.send(park.targets * (IN_FLIGHT_MAX // 300 + 3))
            await asyncio.sleep(15)
            assert "commands were rejected, because too many were waiting" in str(await park.health())

    run(main())
