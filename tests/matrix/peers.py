"""The devices, clients and receivers around the plant. Each records what it has sent or received."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import re
import struct
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Final

from tests.system.waiting import LOOPBACK
from tests.torture.plant_surroundings import Broker

ALARMS: Final = 60
ALARM_EVERY: Final = 10  # reads of the device between two alarms
POISON: Final = "poisoned"  # the id of the well-formed document whose processing raises
END: Final = b"\x1c\r"
READ_REQUEST: Final = struct.pack(">HHHBBHH", 1, 0, 6, 1, 4, 0, 1)  # input register 0 of unit 1
HTTP_REQUEST: Final = b"GET /livez HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
STOW_REQUEST: Final = (
    b"POST /dicom-web/studies HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/dicom\r\n"
    b"Content-Length: %d\r\n\r\n"
)
_DISCONNECT_ERRORS: Final = (OSError, EOFError, asyncio.LimitOverrunError)


@contextlib.asynccontextmanager
async def connection(port: int) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """Connect to a port of the plant."""
    reader, writer = await asyncio.open_connection(LOOPBACK, port)
    with contextlib.closing(writer):
        yield reader, writer


def hl7(control_id: str) -> bytes:
    """Return a framed message without patient data."""
    header = f"MSH|^~\\&|A|B|C|D|20250101120000||ORU^R01|{control_id}|P|2.5"
    return b"\x0b" + f"{header}\rOBX|1|NM|8867-4||72\r".encode() + END


class Peer:
    """A peer of the gateway.

    `items` holds what the peer has received, or what the gateway has accepted from it.
    """

    pause_s = 2  # between two requests of a client

    def __init__(self) -> None:
        self.items: Final[set[str]] = set()
        self.refused: Final[set[str]] = set()  # documents that the gateway has rejected
        self.is_next_poison = False

    def next_id(self, ids: Iterator[str]) -> str:
        """Return the id of the next document: `POISON` once if `is_next_poison` is set."""
        is_poison, self.is_next_poison = self.is_next_poison, False
        return POISON if is_poison else next(ids)

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handle one request and its response."""
        raise NotImplementedError

    async def listen(self, port: int) -> asyncio.Server:
        """Accept connections from the gateway."""
        return await asyncio.start_server(self.serve, LOOPBACK, port)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Handle a connection from the gateway."""
        with contextlib.closing(writer), contextlib.suppress(*_DISCONNECT_ERRORS, asyncio.CancelledError):
            while True:
                await self.exchange(reader, writer)

    async def call(self, port: int) -> None:
        """Send a request to the gateway every `pause_s`, and reconnect after a failure."""
        while True:
            with contextlib.suppress(*_DISCONNECT_ERRORS):
                async with connection(port) as (reader, writer):
                    while True:
                        async with asyncio.timeout(10):
                            await self.exchange(reader, writer)
                        await asyncio.sleep(self.pause_s)
            await asyncio.sleep(2)


class Device(Peer):
    """A Modbus device whose registers all hold the number of reads so far."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self.is_reachable: Callable[[], bool] = lambda: True
        self.count = 0
        self._name: Final = name

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        transaction, _, _, unit, function, _, size = struct.unpack(">HHHBBHH", await reader.readexactly(12))
        self.count += 1
        if self.is_reachable():
            self.items.add(f"{self._name} {self.count}")
        header = struct.pack(">HHHBBB", transaction, 0, 3 + 2 * size, unit, function, 2 * size)
        writer.write(header + struct.pack(">H", self.count) * size)


class ModbusClient(Peer):
    """Reads a register of the gateway's server."""

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(READ_REQUEST)
        (length,) = struct.unpack(">4xH", await reader.readexactly(6))
        self.items.add((await reader.readexactly(length)).hex())


class HttpClient(Peer):
    """Polls the liveness route."""

    pause_s = 8  # each request makes the gateway sample all its parts

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(HTTP_REQUEST)
        await http_body(reader)
        self.items.add(str(len(self.items)))


class Sender(Peer):
    """Sends HL7 messages and records which ones the gateway accepts or rejects."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._ids: Final = (f"{name}{number}" for number in itertools.count())

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        control_id = self.next_id(self._ids)
        writer.write(hl7(control_id))
        response = await reader.readuntil(END)
        if f"MSA|AA|{control_id}".encode() in response:
            self.items.add(control_id)
        elif f"MSA|AE|{control_id}".encode() in response:
            self.refused.add(control_id)


class Receiver(Peer):
    """Acknowledges HL7 messages."""

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        control_id = (await reader.readuntil(END)).split(b"|")[9]
        self.items.add(control_id.decode())
        writer.write(b"\x0bMSH|^~\\&|C|D|A|B|20250101120000||ACK|1|P|2.5\rMSA|AA|%s\r" % control_id + END)


class Webhook(Peer):
    """Records the names of the plant's alarms."""

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.items.update(re.findall(r"step_\d+", (await http_body(reader)).decode()))
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")


class Subscriber(Peer):
    """Records the counts that a broker receives."""

    async def listen(self, port: int) -> asyncio.Server:
        return await asyncio.get_running_loop().create_server(lambda: Broker(self.on_message), LOOPBACK, port)

    def on_message(self, topic: str, payload: bytes) -> None:
        """Handle a message of the topic `plant/DEVICE/TAG`."""
        _, device, tag = topic.split("/")
        if tag == "count":
            self.items.add(f"{device} {json.loads(payload)['v']}")


async def http_body(reader: asyncio.StreamReader) -> bytes:
    """Read an HTTP request or response, and return its body."""
    length = re.search(rb"content-length: (\d+)", (await reader.readuntil(b"\r\n\r\n")).lower())
    return await reader.readexactly(int(length[1]) if length else 0)
