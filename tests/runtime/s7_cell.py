"""A whole simulated gateway with an S7 controller, in virtual time."""

import asyncio
import json
import struct

from gateway.core.quality import describe
from tests.drivers.s7.memory_plc import MemoryPlc
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run


class _Connection(asyncio.Protocol):
    """Connects a socket to a `MemoryPlc`."""

    def __init__(self, plc):
        self._plc, self._requests = plc, asyncio.Queue()

    def connection_made(self, transport):
        self._task = asyncio.create_task(self._serve(transport))

    def data_received(self, data):
        self._requests.put_nowait(data)

    def connection_lost(self, error):
        self._task.cancel()

    async def _serve(self, transport):
        reader, writer = await self._plc.open_connection(HOST, 0)
        while True:
            writer.write(await self._requests.get())
            if delay_s := getattr(self._plc, "round_trip_s", 0):
                await asyncio.sleep(delay_s)
            transport.write(await reader.read(1000))


class Cell(Machine):
    """The controller has DB1 with eight words."""

    def __init__(self, folder, config):
        super().__init__(1, folder)
        self.plc = MemoryPlc({1: bytes(16)})
        self.site = {
            "version": 1,
            "gateway": {"name": "gw"},
            "alarms": {"own": True},
            "links": {"plc": {"driver": "s7", "host": f"{HOST}:1102"}},
            **config,
        }

    @property
    def words(self):
        return list(struct.unpack_from(">8H", self.plc.blocks[1]))

    async def load(self, *words, wait_s=3):
        """Replace the first words of DB1, and let time pass. None keeps a word."""
        for index, word in enumerate(words):
            if word is not None:
                struct.pack_into(">H", self.plc.blocks[1], 2 * index, word)
        await asyncio.sleep(wait_s)

    async def apply(self):
        self.configure(json.dumps(self.site))
        assert not await self.reload()
        await asyncio.sleep(3)

    def read(self, name):
        reading = self.gateway._core.read(*name.split("/"))
        return reading.value, describe(reading.quality)

    async def get(self, path):
        return (await self.request("GET", path)).json()

    async def alarms(self, after_s=45):
        """Return the state and priority of each active alarm."""
        await asyncio.sleep(after_s)
        alarms = (await self.get("/v1/alarms"))["alarms"]
        return {alarm["name"]: (alarm["state"], alarm["priority"]) for alarm in alarms if alarm["active"]}


def handshake_site(ack_scan="fast", on="change"):
    tags = {
        "count": {"at": "DB1.DBW0", "type": "uint16", "scan": "fast"},
        "ack": {"at": "DB1.DBW2", "type": "uint16", "scan": ack_scan, "write": {}},
        "force": {"at": "DB1.DBW4", "type": "uint16", "scan": "slow"},
    }
    record = {"trigger": "press/count", "on": on, "match": "press/force", "acknowledge": "press/ack"}
    return {
        "scan": {"fast": "1s", "slow": "1h"},
        "devices": {"press": {"link": "plc", "tags": tags}},
        "records": [{"name": "cycle", **record}],
        "uplinks": {"cloud": {"kind": "mqtt", "url": "mqtt://127.0.0.1:1883"}},
        "publish": [{"match": "cycle/*", "uplink": "cloud", "topic": "{device}"}],
    }


def play(folder, config, story, plc=None):
    """Run `await story(cell)` once the gateway has read the controller."""

    async def main():
        cell = Cell(folder, config)
        cell.plc = plc or cell.plc
        await asyncio.get_running_loop().create_server(lambda: _Connection(cell.plc), HOST, 1102)
        cell.configure(json.dumps(cell.site))
        await cell.start()
        try:
            await asyncio.sleep(3)
            await story(cell)
        finally:
            await cell.stop()

    run(main(), limit_ns=3600 * 10**9)
