"""SMP, the management protocol of boards: CBOR, messages, serial framing and the session."""

from __future__ import annotations

from functools import partial

from firmware_bridge.wire import cbor
from firmware_bridge.wire.message import Message, read_message, write_message
from firmware_bridge.wire.serial_lines import write_lines
from firmware_bridge.wire.session import Request, SmpSession
from gateway.core.errors import RemoteProtocolError
from tests.parsers.entry import Entry, drive, split_chunks

COVERS = ("firmware_bridge/wire",)
BODIES = [
    {"r": "hello", "l": [1, -2, 1.5, None, True, b"x"]},
    {"rc": 8, "rsn": "no"},
    {"err": {"group": 1, "rc": 2}},
]
RESPONSES = [write_message(Message(1, 0, 0, 0, body), version=1) for body in BODIES]


def session(line_byte_ns: int | None, data: bytes) -> None:
    smp_session, request = SmpSession(line_byte_ns=line_byte_ns), Request(group=0, command=0)
    smp_session.enqueue(request)
    drive(smp_session, split_chunks(data))
    if request.error is not None:
        request.error_text()


ENTRIES = [
    Entry(cbor.decode, [cbor.encode(body) for body in BODIES], (cbor.CborError,)),
    Entry(read_message, RESPONSES, (RemoteProtocolError,)),
    Entry(partial(session, None), RESPONSES),
    Entry(partial(session, 1), [b"boot\n" + b"".join(write_lines(response)) for response in RESPONSES]),
]
