"""Clients and servers on a Modbus serial line, with their fuzz targets."""

from __future__ import annotations

from typing import Any

from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Event
from drivers.modbus.wire.line import Mode, Timing
from drivers.modbus.wire.line_client import LineClientSession
from drivers.modbus.wire.line_server import LineServer
from drivers.modbus.wire.line_server_session import LineServerSession
from drivers.modbus.wire.model import DeferredWrite
from drivers.modbus.wire.pdu import ExceptionCode, Table
from drivers.modbus.wire.respond import Responder
from drivers.modbus.wire.server import Indication

MS = 1_000_000
TIMEOUT = 1000 * MS
READ = pdu.read(Table.HOLDING_REGISTERS, start=0, count=2)
DATA = bytes.fromhex("0001 0002")
GOOD = bytes((3, 4)) + DATA


class Line:
    """A client session with a virtual clock.

    `feed_bytes` delivers bytes from the slave, and `wait` advances time.
    """

    def __init__(self, mode: Mode = Mode.RTU, *, timing: Timing | None = None, **more: Any) -> None:
        self.timing = timing or Timing.serial(mode, baud=19_200)
        self.mode = mode
        self.session = LineClientSession(mode=mode, timing=self.timing, **more)
        self.now = 10**12
        self.sent: list[tuple[int, bytes]] = []
        self.events: list[Event] = []

    def send_request(self, unit: int = 1, request: bytes = READ, token: object = None) -> None:
        self.session.request(unit, request, token=token or request, timeout_ns=TIMEOUT, now_ns=self.now)
        self._flush()

    def feed_bytes(self, data: bytes, *, apart_ns: int = 0) -> list[Event]:
        before = len(self.events)
        chunks = [data] if not apart_ns else [data[at : at + 1] for at in range(len(data))]
        for chunk in chunks:
            self.events += self.session.receive(chunk, self.now)
            self._flush()
            self.wait(apart_ns)
        return self.events[before:]

    def respond(self, body: bytes = GOOD, unit: int = 1) -> list[Event]:
        return self.feed_bytes(self.mode.encode(unit, body))

    def wait(self, ns: int) -> list[Event]:
        before, end = len(self.events), self.now + ns
        for _ in range(1000):
            due = self.session.deadline_ns()
            if due is None or due > end:
                break
            self.now = max(self.now, due)
            self.events += self.session.on_deadline(self.now)
            self._flush()
        else:
            raise AssertionError("a deadline that never passes")
        self.now = end
        return self.events[before:]

    def _flush(self) -> None:
        self.sent += [(self.now, frame) for frame in self.session.to_send(self.now)]


def fuzz_line_client(data: bytes) -> None:
    """Feed arbitrary bytes: each request gets exactly one event, with no exception or busy loop."""
    for mode in Mode:
        line = Line(mode, has_echo=bool(data[:1] > b"\x80"))
        request_count = 0
        for at in range(0, len(data), 7):
            if line.session.capacity():
                request_count += 1
                line.send_request(at % 4, pdu.write_single_register(3, 4) if at % 4 == 0 else READ)
            line.feed_bytes(data[at : at + 7])
            line.wait(data[at] * 8 * MS)
        line.wait(3 * TIMEOUT)
        assert len(line.events) == request_count
        assert line.session.capacity() == 1


OURS, OTHER = 17, 3


class Registers:
    """100 registers for each of two units. With `is_slow`, writes are deferred."""

    def __init__(self) -> None:
        self.words = {
            unit: bytearray(b"".join(n.to_bytes(2, "big") for n in range(100))) for unit in (OURS, 18)
        }
        self.is_slow = False

    def has_unit(self, unit: int) -> bool:
        return unit in self.words

    def read_bits(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        return ExceptionCode.ILLEGAL_DATA_ADDRESS

    def read_registers(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        data = bytes(self.words[unit][2 * start : 2 * (start + count)])
        return data if len(data) == 2 * count else ExceptionCode.ILLEGAL_DATA_ADDRESS

    def write_bits(
        self, unit: int, start: int, count: int, data: bytes
    ) -> ExceptionCode | DeferredWrite | None:
        return ExceptionCode.ILLEGAL_DATA_ADDRESS

    def write_registers(self, unit: int, start: int, data: bytes) -> ExceptionCode | DeferredWrite | None:
        if self.is_slow:
            return DeferredWrite(("write", unit, start))
        self.words[unit][2 * start : 2 * start + len(data)] = data
        return None


class Slaves:
    """A server session with a virtual clock, on a line whose traffic the test controls."""

    def __init__(self, mode: Mode = Mode.RTU, *, timing: Timing | None = None, **more: Any) -> None:
        self.mode = mode
        self.timing = timing or Timing.serial(mode, baud=19_200)
        self.model = Registers()
        self.station = LineServer(Responder(self.model))
        self.session = LineServerSession(
            self.station, units=(OURS, 18), mode=mode, timing=self.timing, **more
        )
        self.now = 10**12
        self.transmitted: list[tuple[int, bytes]] = []
        self.taken: list[Indication] = []

    def receive(self, data: bytes) -> None:
        self.taken += self.session.receive(data, self.now)
        self.flush()

    def receive_frame(self, unit: int, body: bytes) -> None:
        self.receive(self.mode.encode(unit, body))

    def wait(self, ns: int) -> None:
        end = self.now + ns
        for _ in range(1000):
            due = self.session.deadline_ns()
            if due is None or due > end:
                break
            self.now = max(self.now, due)
            self.taken += self.session.on_deadline(self.now)
            self.flush()
        else:
            raise AssertionError("a deadline that never passes")
        self.now = end

    def flush(self) -> None:
        self.transmitted += [(self.now, frame) for frame in self.session.to_send(self.now)]

    def responses(self) -> list[bytes]:
        return [frame for _, frame in self.transmitted]


def fuzz_line_server(data: bytes) -> None:
    """Feed arbitrary bytes: no exception, no busy loop, and only responses from the server's
    units are sent.
    """
    for mode in Mode:
        slaves = Slaves(mode, has_echo=bool(data[:1] > b"\x80"))
        for at in range(0, len(data), 9):
            slaves.receive(data[at : at + 9])
            slaves.wait(data[at] * MS // 8)
        slaves.wait(2_000 * MS)
        assert slaves.session.deadline_ns() is None
        prefixes = [mode.encode(unit, b"")[: 1 if mode is Mode.RTU else 3] for unit in (OURS, 18)]
        assert all(frame.startswith(tuple(prefixes)) for frame in slaves.responses())
