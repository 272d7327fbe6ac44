"""Logix: encapsulation frames, the responses to a whole scan and a write, and names as users type them."""

from __future__ import annotations

import contextlib

from drivers.logix.tools.controller import Controller
from drivers.logix.variable import parse_type
from drivers.logix.wire.frames import format_frame
from drivers.logix.wire.paths import parse_route, parse_tag
from drivers.logix.wire.session import Session
from drivers.logix.writing import write
from gateway.core.errors import GatewayError, LinkError, RemoteProtocolError
from tests.drivers.logix.logix_rig import Cable, connected, reader, variable
from tests.parsers.entry import Entry, join_chunks, split_chunks
from tests.support.virtual_time import run

MODULES = "access catalog client packets scanning transport variable"
COVERS = ("drivers/logix/wire", *(f"drivers/logix/{name}.py" for name in MODULES.split()))
TAGS = {"N": "DINT", "R": "REAL[2]", "F": "BOOL[64]", "S": "STRING", "M": "Motor", "Big": "INT[300]"}
TYPES = {"Name": 4, "Motor": {"Run": "BOOL", "Name": "Name", "Speeds": "REAL[2]"}}
TEXTS = ["N DINT", "N.3", "R REAL[2]", "F[33] BOOL", "S STRING", "M STRUCT", "Big INT[300]", "Gone INT"]
MESSAGE = 46  # the offset of the CIP message in a connected frame


def converse(edits: bytes) -> Cable:
    """Scan twice and write. Every four bytes of `edits` change or cut one of the controller's responses."""
    plc = Controller(TAGS, TYPES)
    plc.connection_size_max = 504
    cable = Cable(plc)

    def alter(request: bytes, response: bytes) -> bytes:
        frame = bytearray(response)
        for number, position, value, cut in zip(*(edits[n:256:4] for n in range(4)), strict=False):
            if number % 32 != len(cable.frames):
                continue
            at = position % len(frame)
            frame[at] = value
            if cut == 0xFF and request[0] == 0x70 and at >= MESSAGE:  # the lengths stay consistent
                del frame[at:]
                frame[2:4], frame[42:44] = (at - 24).to_bytes(2, "little"), (at - 44).to_bytes(2, "little")
        return bytes(frame)

    async def main() -> None:
        async with connected(cable) as client:
            read = reader(client, TEXTS)
            await read()
            await read()
            with contextlib.suppress(GatewayError):
                await write(client, variable("M.Name STRING"), "")

    cable.alter = alter
    run(main())
    return cable


def frames(data: bytes) -> None:
    """Feed responses to a session that has sent a request, and describe them."""
    session = Session()
    session.register()
    for number, chunk in enumerate(split_chunks(data)):
        format_frame("received", chunk)
        if session.receive(chunk) is not None:
            (session.connected if number % 2 else session.unconnected)(b"\x01\x00")


REGISTERED = bytes.fromhex("6500 0400 01000000 00000000 0100000000000000 00000000 01000000")
ENTRIES = [
    Entry(converse, [b"", *(bytes([number, 47, 1, 0]) for number in range(6, 16))], (LinkError,)),
    Entry(frames, [join_chunks([REGISTERED[:9], REGISTERED[9:]])], (RemoteProtocolError,)),
    Entry(lambda data: parse_tag(data.decode("latin-1")), [b"Program:Main.Grid[1,2].Word.3"], (ValueError,)),
    Entry(lambda data: parse_type(data.decode("latin-1")), [b"DINT[2,3]"], (ValueError,)),
    Entry(lambda data: parse_route(data.decode("latin-1")), [b"1,2,2,127.0.0.1,1,0"], (ValueError,)),
]
