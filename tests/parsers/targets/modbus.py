"""Modbus TCP, UDP, RTU and ASCII, as client and as server."""

from __future__ import annotations

from drivers.modbus.wire import mbap
from drivers.modbus.wire.client import ClientSession
from drivers.modbus.wire.line import Mode
from drivers.modbus.wire.server import ServerSession
from gateway.core.errors import RemoteProtocolError
from tests.drivers.modbus.wire.line_rig import OURS, fuzz_line_client, fuzz_line_server
from tests.drivers.modbus.wire.pdu_rig import EXAMPLES, SERVER, fuzz_description, fuzz_identity, fuzz_sizes
from tests.parsers.entry import SEPARATOR, Entry, drive, join_chunks, split_chunks

COVERS = ("drivers/modbus/wire",)
PAIRS = [(bytes.fromhex(request), bytes.fromhex(response)) for request, response in EXAMPLES.values()]
REQUESTS = [mbap.encode(1, 1, request) for request, _ in PAIRS]


def server(data: bytes) -> None:
    drive(ServerSession(SERVER, has_datagrams=True), split_chunks(data))
    drive(ServerSession(SERVER), split_chunks(data))


def client(data: bytes) -> None:
    """Feed responses to a client session. The first byte selects the pending request."""
    if data:
        for has_datagrams in (True, False):
            session = ClientSession(has_datagrams=has_datagrams)
            session.request(1, PAIRS[data[0] % len(PAIRS)][0], token=0, timeout_ns=10**9, now_ns=0)
            drive(session, split_chunks(data[1:]))


def descriptions(data: bytes) -> None:
    request, _, response = data.partition(SEPARATOR)
    fuzz_description(request, response)
    fuzz_sizes(response)
    fuzz_identity(split_chunks(response))


ENTRIES = [
    Entry(server, REQUESTS, (RemoteProtocolError,)),
    Entry(
        client,
        [bytes([n]) + mbap.encode(1, 1, pair[1]) for n, pair in enumerate(PAIRS)],
        (RemoteProtocolError,),
    ),
    Entry(fuzz_line_server, [mode.encode(OURS, request) for mode in Mode for request, _ in PAIRS]),
    Entry(fuzz_line_client, [mode.encode(1, response) for mode in Mode for _, response in PAIRS]),
    Entry(descriptions, [join_chunks(pair) for pair in PAIRS]),
]
