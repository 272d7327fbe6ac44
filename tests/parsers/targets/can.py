"""CANopen and J1939: segmented transfers, emergencies and trouble codes."""

from __future__ import annotations

from collections.abc import Iterator

from drivers.can.wire.canopen.emergency import describe_code, parse_emergency
from drivers.can.wire.canopen.network import parse_state
from drivers.can.wire.canopen.sdo_client import SdoClient
from drivers.can.wire.canopen.sdo_server import SdoServer
from drivers.can.wire.j1939 import trouble_codes
from drivers.can.wire.j1939.fast_packet import FastPacketAssembler
from drivers.can.wire.j1939.identifier import split
from drivers.can.wire.j1939.transport import Transport
from tests.parsers.entry import Entry, join_chunks, split_chunks

COVERS = ("drivers/can/wire",)
VALUE = b"Pump drive, second floor"


def _frames(data: bytes) -> list[bytes]:
    return [chunk[:8] for chunk in split_chunks(data)]


def _sdo_server() -> SdoServer:
    return SdoServer(lambda *_: VALUE, lambda *_: None)


def _sdo_clients() -> tuple[SdoClient, SdoClient]:
    reading, writing = SdoClient(timeout_ns=10**9), SdoClient(timeout_ns=10**9)
    reading.read(0x1008, 0, 0)
    writing.write(0x1008, 0, VALUE, 0)
    return reading, writing


def _sdo_transfers() -> Iterator[bytes]:
    for client in _sdo_clients():
        server, requests, responses = _sdo_server(), [], []
        while frames := client.to_send():
            requests.append(frames[0])
            responses.append(server.receive(frames[0]) or b"")
            client.receive(responses[-1], 0)
        yield from (join_chunks(requests), join_chunks(responses))


def canopen(data: bytes) -> None:
    server, clients = _sdo_server(), _sdo_clients()
    for frame in _frames(data):
        server.receive(frame)
        parse_state(frame)
        if emergency := parse_emergency(frame):
            describe_code(emergency.code)
        for client in clients:
            client.receive(frame, 0)
            client.to_send()


def j1939(data: bytes) -> None:
    """Feed chunks of an identifier and a frame, while an outgoing transfer to address 2 is in progress."""
    transport, now_ns = Transport(), 0
    transport.set_address(1)
    transport.send(0xEF00, VALUE, destination=2, now_ns=0)
    for chunk in split_chunks(data):
        now_ns += 100_000_000
        transport.receive(split(int.from_bytes(chunk[:4]) & 0x1FFF_FFFF), chunk[4:12], now_ns, now_ns)
        if (deadline_ns := transport.deadline_ns()) is not None and deadline_ns <= now_ns:
            transport.on_deadline(now_ns)
        transport.to_send()
    transport.lost()


def fast_packets(data: bytes) -> None:
    assembler = FastPacketAssembler()
    for frame in _frames(data):
        assembler.receive(frame, 0)


TRANSFERS = (
    "1cecff0220090002ffcafe00 1cebff020101020304050607 1cebff02020809ffffffffff",  # broadcast
    "1cec0102100900020200ef00 1ceb01020101020304050607 1ceb0102020809ffffffffff",  # to us
    "1cec0102110401ffff00ef00 1cec010213180004ff00ef00 1cec0102ff01ffffff00ef00",  # from us
    "1cc8010214fa06000000ef00 1cc80102161000000000ef00 1cc701020101020304050607",  # extended
)
ENTRIES = [
    Entry(canopen, list(_sdo_transfers())),
    Entry(j1939, [join_chunks(map(bytes.fromhex, transfer.split())) for transfer in TRANSFERS]),
    Entry(fast_packets, [join_chunks([b"\x20\x09abcdef", b"\x21ghi\xff\xff\xff\xff"])]),
    Entry(
        trouble_codes.parse, [trouble_codes.encode([trouble_codes.TroubleCode(spn=100, fmi=1, count=2)] * 2)]
    ),
]
