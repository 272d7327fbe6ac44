"""S7: ISO-on-TCP packets, the responses to each request of the client, and the values in them.

python-snap7 splits a message into header, parameters and data. It is not instrumented, so its edges are not
counted, but any exception that it lets through the client is a finding.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from unittest import mock

from snap7.error import S7Error

from drivers.s7.address import parse_address
from drivers.s7.blocks import plan_blocks
from drivers.s7.client import S7Client
from drivers.s7.data_types import CODES, parse_type
from drivers.s7.errors import ControllerError
from drivers.s7.frames import describe_frame
from drivers.s7.iso import IsoConnection
from drivers.s7.mode import ModeWatch
from drivers.s7.models import S7Link
from drivers.s7.scanning import Scan
from drivers.s7.variable import Area, Variable
from gateway.core.errors import LinkError
from tests.drivers.opcua.attached import Clock
from tests.parsers.entry import Entry, join_chunks, split_chunks

MODULES = "iso client errors mode scanning blocks items frames address data_types variable texts times"
COVERS = tuple(f"drivers/s7/{name}.py" for name in MODULES.split())
LINK = S7Link.model_validate({"driver": "s7", "host": "127.0.0.1", "timeout": "60s"})  # never connected
CONFIRM = bytes.fromhex("0300000e 09d0 0001 0001 00 c00107")  # packets of 128 bytes
VARIABLES = [
    *(Variable(Area.DATA_BLOCK, 1, 0, 0, kind, 2 * kind.endswith("string")) for kind in CODES),
    Variable(Area.DATA_BLOCK, 1, 0, 0, "string", 6, "utf-8"),
    Variable(Area.DATA_BLOCK, 1, 0, 0, "s5time", shape=(2, 2)),
]
SCATTERED = [Variable(Area.DATA_BLOCK, db, 0, 0, "byte") for db in (1, 2, 3)]
LONG_STRING = Variable(Area.DATA_BLOCK, 2, 0, 0, "string", 254)


class _Discard:
    """A stream writer that discards all data."""

    transport = asyncio.Transport()  # without a socket

    def write(self, data: bytes) -> None: ...
    def close(self) -> None: ...
    async def drain(self) -> None: ...
    async def wait_closed(self) -> None: ...


def _stream(data: bytes) -> asyncio.StreamReader:
    reader = asyncio.StreamReader()
    reader.feed_data(data)
    reader.feed_eof()
    return reader


async def _receive(data: bytes) -> None:
    connection = IsoConnection("127.0.0.1", 0, local_tsap=1, remote_tsap=2)  # never connected
    connection._reader = _stream(data)
    await connection.receive_data()


def _packets(messages: Iterable[bytes]) -> bytes:
    """Frame each message, and give it the reference of the request that it answers."""
    return b"".join(
        struct.pack(">BxH", 3, len(body) + 7) + b"\2\xf0\x80" + body
        for number, message in enumerate(messages, 1)
        for body in [message[:4] + number.to_bytes(2) + message[6:]]
    )


def converse(requests: Callable[[S7Client], Awaitable[object]], received: bytes) -> None:
    """Connect a client to bytes in memory, and make requests. Raises `LinkError`."""

    async def open_connection(*_: object) -> tuple[asyncio.StreamReader, _Discard]:
        return _stream(received), _Discard()

    async def main() -> None:
        client = S7Client(LINK, Counter())
        await client.open()
        await requests(client)

    with (
        mock.patch("asyncio.open_connection", open_connection),
        mock.patch("drivers.s7.client._CONNECT_S", 3600),
    ):
        asyncio.run(main())


def responses(requests: Callable[[S7Client], Awaitable[object]], data: bytes) -> None:
    converse(requests, CONFIRM + _packets(split_chunks(data)))


async def scan(variables: list[Variable], client: S7Client) -> None:
    blocks = Scan(variables, client, clock=Clock(), retry_ns=0)
    for _ in range(2):
        await blocks.read(client, lambda _reading: None)


async def write(client: S7Client) -> None:
    for variable, value in ((VARIABLES[0], True), (LONG_STRING, "x" * 254)):
        with contextlib.suppress(ControllerError):
            await client.write(variable, variable.encode(value), lambda: None)


async def mode(client: S7Client) -> None:
    watch = ModeWatch(Clock(), period_ns=0)
    for _ in range(3):
        await watch.update(client)


def values(data: bytes) -> None:
    (block,) = plan_blocks(VARIABLES, 222)
    block.decode(data.ljust(block.size, b"\0"))


def response(parameters: bytes, data: bytes = b"", error: int = 0) -> bytes:
    return struct.pack(">BB4xHHH", 0x32, 3, len(parameters), len(data), error) + parameters + data


def read(data: bytes) -> bytes:
    return response(b"\4\1", struct.pack(">BBH", 0xFF, 4, 8 * len(data)) + data)


def _mode(state: int) -> bytes:
    parameters = bytes.fromhex("000112 08 12 84 01 01 00 00 0000")
    data = bytes.fromhex("ff09001c 0424 0000 0014 0001 5144ff") + bytes([state]) + bytes(16)
    return struct.pack(">BB4xHH", 0x32, 7, len(parameters), len(data)) + parameters + data


SETUP = response(bytes.fromhex("f000 0001 0001 00f0"))
VALUES = read(b"\6\3abc" + bytes(7))
WRITTEN = response(b"\5\1", b"\xff")
NO_BLOCK, DENIED = response(b"\4\1", b"\x0a\0\0\0"), response(b"", error=0x8104)
TEXT = [read(b"\xfe\xe6" + b"a" * 220), read(b"a" * 10)]
ITEMS = response(b"\4\3", bytes.fromhex("ff040008 0100 0a000000 ff040008 03"))
ENTRIES = [
    Entry(partial(responses, partial(scan, SCATTERED)), [join_chunks([SETUP, ITEMS, ITEMS])], (LinkError,)),
    Entry(
        partial(describe_frame, "received"), [CONFIRM, *(_packets([one]) for one in (ITEMS, SETUP, DENIED))]
    ),
    Entry(
        lambda data: parse_address(data.decode("latin-1")),
        [b"%DB1.DBX0.3", b"DB1,S4.20.2", b"P#M4.0 INT 2", b"%IW64:P", b"DB1,INT4[2]"],
        (ValueError,),
    ),
    Entry(
        lambda data: parse_type(data.decode("latin-1")), [b"Array[0..1,1..2] of WString[4]"], (ValueError,)
    ),
    Entry(
        lambda data: asyncio.run(_receive(data)),
        [bytes.fromhex("0300000802f00032 0300000802f08003")],
        (S7Error,),
    ),
    Entry(partial(converse, mode), [CONFIRM + _packets([SETUP, *[_mode(8)] * 3])], (LinkError,)),
    Entry(
        partial(responses, partial(scan, VARIABLES)),
        [join_chunks([SETUP, *rest]) for rest in ([VALUES, VALUES], [DENIED, VALUES], [NO_BLOCK] * 4)],
        (LinkError,),
    ),
    Entry(partial(responses, partial(scan, [LONG_STRING])), [join_chunks([SETUP, *TEXT * 4])], (LinkError,)),
    Entry(partial(responses, write), [join_chunks([SETUP, *[WRITTEN] * 3])], (LinkError,)),
    Entry(partial(responses, mode), [join_chunks([SETUP, _mode(8), _mode(4), DENIED])], (LinkError,)),
    Entry(values, [b"\6\3abc", b"\x7f\xf8"]),
]
