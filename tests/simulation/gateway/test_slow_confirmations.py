"""A whole gateway writes to a server that confirms each request at the next full second, like InfluxDB 3."""

from __future__ import annotations

import asyncio
import json
import re
import struct
from contextlib import asynccontextmanager, closing, suppress

import pytest

from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import Network
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


class Plant:
    """Devices with 100 registers each, and the server. `requests` has the values and bytes of each."""

    def __init__(self, directory, *, devices, scan, rule=None, **uplink):
        self.machine = Machine(1, directory, network=Network("confirmations"))
        self.requests = []
        tags = {f"temperature_{n}": {"at": f"hr:{n}", "type": "uint16"} for n in range(100)}
        site = {
            "version": 1,
            "gateway": {"name": "gw"},
            "links": {"plc": {"driver": "modbus", "host": "127.0.0.1:5020"}},
            "templates": {"oven": {"defaults": {"scan": scan}, "tags": tags}},
            "devices": {f"oven{n}": {"link": "plc", "unit": n + 1, "use": "oven"} for n in range(devices)},
            "uplinks": {"db": {"kind": "influx", "url": "http://127.0.0.1:8181", "database": "p", **uplink}},
            "publish": [{"uplink": "db", "report": {"on": "scan"}, **(rule or {})}],
        }
        self.machine.configure("".join(f"{key}: {json.dumps(value)}\n" for key, value in site.items()))

    @asynccontextmanager
    async def running(self, *, outage_s=0):
        await asyncio.start_server(self._serve_devices, port=5020)
        await self.machine.start()
        try:
            await asyncio.sleep(outage_s)
            await asyncio.start_server(self._serve_database, port=8181)
            yield self
        finally:
            await self.machine.kill()

    async def states(self, seconds):
        """Return the uplink's states and reasons, sampled every 5 s."""
        states = []
        for _ in range(seconds // 5):
            await asyncio.sleep(5)
            components = (await self.machine.request("GET", "/v1/status")).json()["components"]
            states += [
                f"{item['state']} {item['reason']}" for item in components if item["id"] == "uplink/db"
            ]
        return states

    async def _serve_devices(self, reader, writer):
        with closing(writer), suppress(EOFError, OSError):
            while True:
                transaction, _, _, unit, function, _, count = struct.unpack(
                    ">HHHBBHH", await reader.readexactly(12)
                )
                writer.write(
                    struct.pack(
                        f">HHHBBB{2 * count}x", transaction, 0, 3 + 2 * count, unit, function, 2 * count
                    )
                )

    async def _serve_database(self, reader, writer):
        with closing(writer), suppress(EOFError, OSError):
            while True:
                length = re.search(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))
                if body := await reader.readexactly(int(length[1]) if length else 0):
                    self.requests.append((body.count(b"=0i"), len(body)))
                    await asyncio.sleep(1 - asyncio.get_running_loop().time() % 1)
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")


@pytest.mark.parametrize("rule", [{}, {"topic": "{device}/{tag}", "measurement": "readings"}])
def test_a_backlog_drains_at_more_than_50_000_values_a_second(tmp_path, rule):
    async def main():
        plant = Plant(tmp_path, devices=20, scan="100ms", rule=rule, backoff={"max": "1s"})
        async with plant.running(outage_s=12):
            await asyncio.sleep(8)
        assert sum(values > 50_000 for values, _ in plant.requests) >= 3, plant.requests
        assert max(size_bytes for _, size_bytes in plant.requests) < 10 * 2**20

    run(main())


def test_health_reports_a_receiver_that_stays_too_slow(tmp_path):
    async def main():
        async with Plant(tmp_path, devices=3, scan="1s", batch={"values": 200}).running() as plant:
            states = await plant.states(150)
        assert max(values for values, _ in plant.requests) == 200
        assert set(states[:20]) == {"ok "}
        assert states[-1].startswith("degraded falling behind")

    run(main())


def test_a_backlog_that_drains_slowly_is_healthy(tmp_path):
    async def main():
        plant = Plant(tmp_path, devices=3, scan="1s", batch={"values": 400}, backoff={"max": "1s"})
        async with plant.running(outage_s=100):
            assert set(await plant.states(200)) == {"ok "}

    run(main())
