"""Random requests to our server, libmodbus and pymodbus: responses match, or a clause of the standard
explains why not.
"""

from __future__ import annotations

import random
import socket
import struct
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial

import pytest

from drivers.modbus.wire import mbap, pdu
from drivers.modbus.wire.pdu import Table
from drivers.modbus.wire.pdu_size import request_size
from drivers.modbus.wire.respond import Responder
from drivers.modbus.wire.server import ServerSession
from tests.drivers.modbus import libmodbus
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.drivers.modbus.wire.memory_tables import MemoryTables
from tests.support.peers import require

pytestmark = pytest.mark.interop

UNIT = 17
ITEMS = libmodbus.ITEMS
REQUESTS = 3000
SILENCE_S = 0.15  # timeout for a peer that is expected not to respond


def create_tables() -> MemoryTables:
    """Return the data model of both servers: every third bit on, registers 0, 1, 2 …"""
    tables = MemoryTables(unit=UNIT, items=ITEMS)
    tables.number_registers()
    for bits in tables.bits.values():
        bits[:] = [number % 3 == 0 for number in range(ITEMS)]
    return tables


# --- requests -----------------------------------------------------------------------------------------------

ADDRESSES = (0, 1, 7, 50, 90, ITEMS - 2, ITEMS - 1, ITEMS, 0x7FFF, 0xFFFE, 0xFFFF)
COUNTS = (0, 1, 2, 7, 8, 9, 16, 50, ITEMS, *range(120, 127), 255, 1968, 1969, 2000, 2001, 0xFFFF)


def some_request(rng: random.Random, functions: tuple[int, ...]) -> bytes:
    """Return a well-formed request for one of the functions, with numbers at and beyond their limits."""
    function, start, count = rng.choice(functions), rng.choice(ADDRESSES), rng.choice(COUNTS)
    match function:
        case 1 | 2 | 3 | 4:
            return struct.pack(">BHH", function, start, count)
        case 5:
            return struct.pack(">BHH", function, start, rng.choice((0, 0xFF00, 0xFF00, 1, 0xFF01, 0xFFFF)))
        case 6:
            return struct.pack(">BHH", function, start, rng.randrange(0x10000))
        case 15 | 16:
            size = (count + 7) // 8 if function == 15 else 2 * count
            size = min(size, 246)
            if rng.random() < 0.1:
                size = rng.choice((0, 1, 2, 3, 4, max(0, size - 1), min(246, size + 1)))
            return struct.pack(">BHHB", function, start, count, size) + rng.randbytes(size)
        case 22:
            return struct.pack(">BHHH", function, start, rng.randrange(0x10000), rng.randrange(0x10000))
        case 23:
            write_count = rng.choice(COUNTS)
            size = min(2 * write_count, 242)
            head = struct.pack(">BHHHHB", function, start, count, rng.choice(ADDRESSES), write_count, size)
            return head + rng.randbytes(size)
        case _:
            return bytes((function,))


def maybe_corrupt(rng: random.Random, request: bytes) -> bytes:
    """Return the request, sometimes truncated or with trailing bytes."""
    fate = rng.random()
    if fate < 0.1 and len(request) > 1:
        return request[: rng.randrange(1, len(request))]
    if fate < 0.2:
        return (request + rng.randbytes(rng.randrange(1, 4)))[: pdu.PDU_SIZE_MAX]
    return request


# --- clients ---


class Peer:
    """A client for a server under test. It reconnects after a timeout or a closed connection."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._socket = self._connect()

    def send_request(self, request: bytes, *, within_s: float = 60) -> bytes | None:
        self._socket.settimeout(within_s)
        self._socket.sendall(mbap.encode(7, UNIT, request))
        framer, frames = mbap.Framer(), list[mbap.Frame]()
        try:
            while not frames:
                data = self._socket.recv(300)
                if not data:
                    break
                framer.feed(data, frames)
        except TimeoutError:
            pass
        if frames:
            assert frames[0][:2] == (7, UNIT)
            return frames[0][2]
        self.close()
        self._socket = self._connect()
        return None

    def close(self) -> None:
        self._socket.close()

    def _connect(self) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self._port), 10)


@contextmanager
def peer(server: Callable[[], object]) -> Iterator[Peer]:
    with server() as port:  # type: ignore[attr-defined]  # a context manager
        remote = Peer(port)
        try:
            yield remote
        finally:
            remote.close()


class Ours:
    """Our server, called without a socket."""

    def __init__(self) -> None:
        self.tables = create_tables()
        self._session = ServerSession(Responder(self.tables))

    def send_request(self, request: bytes) -> bytes:
        self._session.receive(mbap.encode(7, UNIT, request), 0)
        (frame,) = self._session.to_send(0)
        return frame[mbap.HEADER_SIZE :]

    def state(self) -> list[bytes]:
        """Return all coils and holding registers as read responses."""
        return [self.send_request(request) for request in READ_ALL]


READ_ALL = (
    pdu.read(Table.COILS, start=0, count=ITEMS),
    pdu.read(Table.HOLDING_REGISTERS, start=0, count=ITEMS),
)


def write_all(tables: MemoryTables) -> Iterator[bytes]:
    """Yield the requests that bring a peer to the state of `tables`."""
    yield pdu.write_multiple_coils(0, map(bool, tables.bits[Table.COILS]))
    yield pdu.write_multiple_registers(0, bytes(tables.words[Table.HOLDING_REGISTERS]))


# --- differences, and the clause of the Application Protocol Specification V1.1b3 that decides --------------

Reason = Callable[[bytes, bytes, bytes | None, bool], bool]
"""(request, our response, their response, whether their memory differs afterwards) → whether the reason
applies
"""


def _exception(response: bytes | None, code: int) -> bool:
    return response is not None and len(response) == 2 and response[0] & 0x80 == 0x80 and response[1] == code


LIBMODBUS: dict[str, Reason] = {
    "6.5, figure 15: the output value is checked before the output address": (
        lambda request, we, they, _: request[0] == 5 and _exception(we, 3) and _exception(they, 2)
    ),
    "6.11, figure 21: the byte count must be that of the quantity, before the address is looked at": (
        lambda request, we, they, _: (
            request[0] == 15 and _exception(we, 3) and request[5] != (int.from_bytes(request[3:5]) + 7) // 8
        )
    ),
}
PYMODBUS: dict[str, Reason] = {
    "6.17, figure 27: both spans are checked before anything is written": (
        lambda request, we, they, differs: request[0] == 23 and we == they == b"\x97\2" and differs
    ),
    "7, exception 03: the implied length is incorrect": (
        lambda request, we, they, _: _exception(we, 3) and 0 < request_size(request) < len(request)
    ),
    "7: exception 01 is for an unsupported function, and 03 for a malformed request of a supported one": (
        lambda request, we, they, _: _exception(we, 3) and they == bytes((request[0] | 0x80, 1))
    ),
}


def compare(server: Callable[[], object], reasons: dict[str, Reason], *, damages: bool) -> Counter[str]:
    """Send the same requests to both servers and count how often each reason applied.

    An unexplained difference fails.
    """
    rng = random.Random(20121)  # any seed works; a fixed one makes failures reproducible
    us, unexplained, decided = Ours(), list[str](), Counter[str]()
    with peer(server) as remote:
        for _ in range(REQUESTS):
            request = some_request(rng, FUNCTIONS)
            if damages:
                request = maybe_corrupt(rng, request)
            we = us.send_request(request)
            may_be_silent = any(is_why(request, we, None, False) for is_why in reasons.values())
            they = (
                remote.send_request(request, within_s=SILENCE_S)
                if may_be_silent
                else remote.send_request(request)
            )
            differs = us.state() != [remote.send_request(read) for read in READ_ALL]
            if we == they and not differs:
                decided["equal"] += 1
                continue
            clauses = [clause for clause, is_why in reasons.items() if is_why(request, we, they, differs)]
            if clauses:
                decided[clauses[0]] += 1
            else:
                their_text = "no answer" if they is None else they[:8].hex()
                unexplained.append(
                    f"{request[:16].hex()} ({len(request)}): {we[:8].hex()}, theirs {their_text}"
                )
            for repair in write_all(us.tables):
                remote.send_request(repair)
    assert unexplained == []
    assert set(decided) == {"equal", *reasons}, "each reason in the table was needed"
    return decided


FUNCTIONS = (1, 2, 3, 4, 5, 6, 15, 16, 22, 23, 9, 65, 100)  # 9 is reserved, 65 and 100 are user defined


def test_responses_match_libmodbus_or_a_clause_explains_why() -> None:
    """Only well-formed requests are sent: libmodbus derives a request's length from its function, not from
    MBAP.
    """
    assert compare(libmodbus.server, LIBMODBUS, damages=False)["equal"] > 0.9 * REQUESTS


def test_responses_match_pymodbus_or_a_clause_explains_why() -> None:
    require("pymodbus")
    bits, registers = [[number % 3 == 0 for number in range(ITEMS)]] * 2, [list(range(ITEMS))] * 2
    server = partial(pymodbus_server, unit=UNIT, bits=bits, words=registers)
    assert compare(server, PYMODBUS, damages=True)["equal"] > 0.4 * REQUESTS
