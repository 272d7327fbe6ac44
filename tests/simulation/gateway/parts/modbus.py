"""A polled Modbus device, and a client of the gateway's Modbus server."""

from __future__ import annotations

import asyncio
import struct
from typing import ClassVar

from tests.simulation.gateway.parts.client import Client
from tests.simulation.gateway.parts.device import Device
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.trace import Value

READ, WRITE_ONE, WRITE_MANY = 3, 6, 16


def has_sender_closed(reader: asyncio.StreamReader) -> bool:
    """Return whether a read must be skipped: the laws take a response to be a value that the gateway has."""
    sender = getattr(reader._transport, "peer", None)
    return sender is not None and sender.is_closing()


async def read_frame(reader: asyncio.StreamReader) -> tuple[int, bytes]:
    """Return the transaction number and the PDU of the next frame."""
    while True:
        transaction, size = struct.unpack(">H2xHx", await reader.readexactly(7))
        pdu = await reader.readexactly(size - 1)
        if pdu[0] > READ or not has_sender_closed(reader):
            return transaction, pdu


def frame(transaction: int, pdu: bytes) -> bytes:
    return struct.pack(">H2xHB", transaction, len(pdu) + 1, 1) + pdu


class Plc(Device):
    """Holding registers 0 to 3 have the traced tags. Other parts may use the rest of `memory`."""

    name, port, share = "plc", 5020, 0.65
    choices: ClassVar = {**Device.choices, "scan": (2, 3)}

    def configure(self, config: Config) -> None:
        tags = [{"at": f"hr:{2 * index}", "type": "uint32"} for index in range(2)]
        self.add_device(config, {"driver": "modbus"}, {"unit": 1}, tags)
        if "scan" in self.options:
            config["scan"] = {"normal": f"{self.scan_s}s"}

    async def start(self) -> None:
        self.scan_s = self.options.get("scan", 1)
        self.stale_s = 3 * self.scan_s + 10
        self.memory = bytearray(1024)
        await super().start()
        for index, value in enumerate(self.current):
            self.on_change(index, value)

    def on_change(self, index: int, value: Value) -> None:
        struct.pack_into(">I", self.memory, 4 * index, value.number)

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            transaction, request = await read_frame(reader)
            writer.write(frame(transaction, self.respond(request)))
            if self.mode == "hangup":
                self.world.note(self.name, "connection for one request")
                return

    def respond(self, request: bytes) -> bytes:
        function = request[0]
        if function not in {READ, WRITE_ONE, WRITE_MANY}:
            return bytes([function | 0x80, 1])
        address, count = struct.unpack_from(">HH", request, 1)
        if function == READ:
            for index, value in enumerate(self.current):
                if address <= 2 * index < address + count:
                    value.sent_s.append(self.world.now_s())
            return bytes([READ, 2 * count]) + self.memory[2 * address : 2 * (address + count)]
        data = request[3:] if function == WRITE_ONE else request[6:]
        self.memory[2 * address : 2 * address + len(data)] = data
        self.world.note(self.name, "write", (address, int.from_bytes(data)))
        return request[:5]


class Panel(Client):
    name, port, share = "panel", 5021, 0.2

    def configure(self, config: Config) -> None:
        points = {tag: {"at": f"hr:{2 * index}", "type": "float32"} for index, tag in enumerate(self.tags)}
        self.add_server(config, {"driver": "modbus"}, {"unit": 1, "points": points})

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            for index, tag in enumerate(self.tags):
                writer.write(frame(index, struct.pack(">BHH", READ, 2 * index, 2)))
                _, response = await read_frame(reader)
                number, quality = (
                    (*struct.unpack(">f", response[2:]), "good") if response[0] == READ else (None, "bad")
                )
                self.world.arrive(self.name, tag, number, quality, is_response=True)
                self.keep_alive()
            await asyncio.sleep(self.poll_s)
