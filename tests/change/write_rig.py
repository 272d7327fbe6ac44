"""A simulated gateway with two Modbus PLCs and a broker, for tests of what a change writes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import struct
from functools import partial

import yaml

from gateway.api.ports import Configuration
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.support.virtual_time import run

A, B = 501, 502
KW = {"unit": "kW", "scale": 0.001}


def plc(port, *, host="127.0.0.1", **keys):
    tag = {"at": "hr:0", "type": "uint16", "unit": "W", "write": {}} | keys
    return {"host": f"{host}:{port}", "unit": 1, "tags": {"sp": tag}}


def text(devices, **sections):
    uplinks = {"u": {"kind": "mqtt", "url": "mqtt://127.0.0.1:1883"}}
    base = {"version": 1, "gateway": {"name": "g"}, "http": {"listen": "127.0.0.1:8080"}, "uplinks": uplinks}
    return yaml.safe_dump(json.loads(json.dumps(base | {"devices": devices} | sections)), sort_keys=False)


class WritingMachine(Machine):
    """Each PLC has one register. `written` has the port and raw value of each write."""

    def __init__(self, folder):
        super().__init__(1, folder)
        self.registers, self.offline, self.written = {A: 7, B: 9}, set(), []
        self.write_s = {}  # by port

    async def begin(self, source):
        for port in self.registers:
            await asyncio.start_server(partial(self._serve_modbus, port), "127.0.0.1", port)
        await asyncio.start_server(self._serve_mqtt, "127.0.0.1", 1883)
        self.configure(source)
        await self.start()
        await asyncio.sleep(5)

    async def change(self, source, how="reload"):
        self.configure(source)
        if how == "reload":
            assert await self.reload() == ()
        else:
            await self.power_cut()
            self.boot()
            await self.start()
        await asyncio.sleep(5)

    async def plan(self, source, subject):
        try_out = self.gateway._ports.host(Configuration).try_out
        tried = await self.call(lambda: try_out({"gateway.yaml": source.encode()}))
        assert tried.effect is not None, tried.rejections
        assert "Cannot check" not in str(tried.effect.plan)
        return [(entry.impact, *entry.items) for entry in tried.effect.plan if entry.subject == subject]

    async def set_offline(self, *ports):
        self.offline = set(ports)
        await asyncio.sleep(8 if ports else 45)

    async def desire(self, topic, values, age_s=0):
        message = {"t": self.clock.wall_ns() // 1_000_000 - age_s * 1000, "desired": values}
        assert self.broker.publish(f"{topic}/set", json.dumps(message).encode())
        await asyncio.sleep(3)

    async def deltas(self):
        tags = (await self.request("GET", "/v1/shadow")).json()["tags"]
        return " ".join(tag["delta"] for tag in tags if "delta" in tag)

    async def _serve_mqtt(self, reader, writer):
        broker = self.broker = BrokerConnection(writer, lambda *_: True)
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while not writer.is_closing():
                await broker.serve_packet(reader)

    async def _serve_modbus(self, port, reader, writer):
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while True:
                number, _, size, unit = struct.unpack(">HHHB", await reader.readexactly(7))
                pdu = await reader.readexactly(size - 1)
                if port in self.offline:
                    return
                if pdu[0] == 1:
                    pdu = bytes([1, 1, 0])
                elif pdu[0] == 3:
                    pdu = struct.pack(">BBH", 3, 2 * pdu[4], self.registers[port]) + bytes(2 * pdu[4] - 2)
                else:
                    self.registers[port], pdu = int.from_bytes(pdu[-2:]), pdu[:5]
                    self.written.append((port, self.registers[port]))
                    await asyncio.sleep(self.write_s.get(port, 0))
                writer.write(struct.pack(">HHHB", number, 0, len(pdu) + 1, unit) + pdu)


def play(folder, story):
    async def main():
        site = WritingMachine(folder)
        try:
            await story(site)
        finally:
            await site.stop()

    run(main())
