"""Mitsubishi: responses, scans and writes, addresses, the simulator's requests, and GX Works' exports."""

from __future__ import annotations

import contextlib

from drivers.slmp.client import Client, write_request
from drivers.slmp.models import SlmpLink
from drivers.slmp.scanning import Scan
from drivers.slmp.tools import gx_works
from drivers.slmp.tools.controller import Controller
from drivers.slmp.variable import Variable, parse_type
from drivers.slmp.wire.devices import DEVICES, parse_address
from drivers.slmp.wire.end_codes import EndCodeError
from drivers.slmp.wire.frames import Batch, Session, describe_frame
from gateway.core.errors import ConfigError, LinkError, RemoteProtocolError
from tests.drivers.logix.logix_rig import LoopClock
from tests.drivers.slmp.gx_works_exports import COMMENTS, LABELS
from tests.drivers.slmp.slmp_rig import Cable, variable
from tests.parsers.entry import Entry, join_chunks, split_chunks
from tests.support.virtual_time import run

MODULES = "client scanning variable tools/controller tools/gx_works"
COVERS = ("drivers/slmp/wire", *(f"drivers/slmp/{name}.py" for name in MODULES.split()))
LINK = SlmpLink.model_validate({"driver": "slmp", "host": "127.0.0.1:1", "series": "q"})
TEXTS = "D0 INT,D1 REAL,D1.3,D3 STRING(3),D5 WSTRING(2),D7 LREAL[2],M3 BOOL[20],K3M5 INT,W1FFF INT,W2000 INT"
VARIABLES = [variable(text) for text in TEXTS.split(",")]
RESPONSE = bytes.fromhex("d000 00ffff0300 0600 0000 3412 0200")


def frames(data: bytes) -> None:
    session = Session()
    session.send(b"", 4)
    for chunk in split_chunks(data):
        for response in session.receive(chunk, 0):
            assert response.end_code or len(response.data) == 4
            describe_frame("received", response.frame)
            session.send(b"", 4)


def converse(edits: bytes) -> None:
    """Scan twice and write. Every three bytes of `edits` change a byte of one of the responses."""
    cable = Cable()

    def alter(response: bytes) -> bytes:
        frame = bytearray(response)
        for number, position, value in zip(*(edits[n:192:3] for n in range(3)), strict=False):
            if number % 16 == len(cable.requests):
                frame[position % len(frame)] = value
        return bytes(frame)

    async def main() -> None:
        with cable.plugged_in():
            async with Client(LINK, LoopClock()).connected() as client:
                scan = Scan(VARIABLES, "q", LoopClock())
                for _ in range(2):
                    readings = []
                    await scan.read(client, readings.append)
                    assert sorted(c for reading in readings for c in reading.columns) == [
                        *range(len(VARIABLES))
                    ]
                with contextlib.suppress(EndCodeError):
                    await client.write(VARIABLES[2], b"\1", lambda: None)

    cable.alter = alter
    run(main())


def tag(data: bytes) -> None:
    at, _, name = data.decode().partition(" ")
    parsed = Variable(parse_address(at), parse_type(name))
    assert parsed == Variable(parse_address(parsed.at), parse_type(parsed.type))
    if parsed.conflict() is None:
        parsed.encode(parsed.decode(parsed.data_in(data * 500, 0)))


CONTROLLER = Controller("iq-r")
REQUESTS = [
    Batch(DEVICES["M"], 3, 5, is_in_bits=True).request("q"),
    write_request(VARIABLES[6], "iq-r", b"\1\2\3"),
    write_request(VARIABLES[0], "q", b"\1\2"),
]
ENTRIES = [
    Entry(frames, [join_chunks([RESPONSE[:8], RESPONSE[8:], RESPONSE])], (RemoteProtocolError,)),
    Entry(converse, [b"", b"\2\x0f\xff\2\x10\x7f", b"\3\x09\x56\3\x0a\xc0"], (LinkError,)),
    Entry(tag, [b"D1.F BOOL[3]", b"K3X1F WORD", b"ZR5 ARRAY [1..2] OF REAL", b"W0 STRING(3)"], (ValueError,)),
    Entry(CONTROLLER.respond, REQUESTS),
    Entry(
        lambda data: gx_works.read(data, "labels"),
        [LABELS, *(export.decode("utf-16").encode() for export in (LABELS, COMMENTS))],
        (ConfigError,),
    ),
]
