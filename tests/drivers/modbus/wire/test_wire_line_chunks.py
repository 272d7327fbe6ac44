"""Frames that an adapter or a converter delivers in chunks, with pauses that the line did not have."""

from __future__ import annotations

import random

import pytest

from drivers.modbus.wire import pdu, rtu
from drivers.modbus.wire.client import ExceptionResponse, Mismatched, Response, TimedOut
from drivers.modbus.wire.line import Mode, Timing
from drivers.modbus.wire.pdu import Table
from tests.drivers.modbus.wire.line_rig import DATA, GOOD, MS, OTHER, OURS, READ, TIMEOUT, Line, Slaves

pytestmark = pytest.mark.slow

LONG_READ = pdu.read(Table.HOLDING_REGISTERS, start=0, count=48)
WORDS = bytes(range(96))
SIZES = (1, 2, 3, 5, 8, 16, 32, 62, 100)
BAUDS = (300, 1200, 9600, 115_200)
SLOW = Timing.serial(Mode.RTU, baud=2400)


def deliver(station: Line | Slaves, data: bytes, size: int, pause_ns: int = 0) -> None:
    """Deliver `size` bytes at a time, each chunk after its transmission time or after `pause_ns`."""
    for at in range(0, len(data), size):
        chunk = data[at : at + size]
        station.wait(pause_ns or len(chunk) * station.timing.character_ns)
        if isinstance(station, Line):
            station.feed_bytes(chunk)
        else:
            station.receive(chunk)


def long_response(words: bytes = WORDS) -> bytes:
    return bytes((3, len(words))) + words


def long_write(words: bytes = WORDS) -> bytes:
    return bytes((16, 0, 0, 0, len(words) // 2, len(words))) + words


def received(line: Line) -> list[object]:
    return [event.data if isinstance(event, Response) else type(event) for event in line.events]


@pytest.mark.parametrize("mode", Mode)
@pytest.mark.parametrize("baud", BAUDS)
@pytest.mark.parametrize("prefix", ["", "00", "0903fa", "echo"])
def test_client_reads_a_response_in_chunks_of_any_size(mode: Mode, baud: int, prefix: str) -> None:
    for size in SIZES:
        words = random.Random(size).randbytes(96)
        line = Line(mode, timing=Timing.serial(mode, baud=baud))
        line.send_request(1, LONG_READ)
        before = line.sent[0][1] if prefix == "echo" else bytes.fromhex(prefix)
        deliver(line, before + mode.encode(1, long_response(words)), size)
        line.wait(line.timing.patience_ns)
        assert received(line) == [words], size


@pytest.mark.parametrize("timing", [SLOW, Timing.over_tcp()], ids=["serial", "tcp"])
@pytest.mark.parametrize(
    ("request_pdu", "response", "result"),
    [
        (READ, GOOD, DATA),
        (READ, b"\x83\x02", ExceptionResponse),
        (READ, b"\3\2\0\1", Mismatched),
        (pdu.raw(100, b"\1"), bytes((100,)) + WORDS, WORDS),
    ],
    ids=["values", "exception", "too short", "custom function"],
)
def test_client_waits_for_the_rest_until_the_timeout(
    timing: Timing, request_pdu: bytes, response: bytes, result: object
) -> None:
    frame = rtu.encode(1, response)
    for cut in range(1, len(frame)):
        line = Line(timing=timing)
        line.send_request(1, request_pdu)
        line.feed_bytes(frame[:cut])
        line.wait(TIMEOUT - MS)
        line.feed_bytes(frame[cut:])
        line.wait(timing.patience_ns)
        assert received(line) == [result], cut


@pytest.mark.parametrize("start_ms", range(1100, 1800, 50))
def test_no_part_of_a_late_response_is_taken_for_the_next_one(start_ms: int) -> None:
    """The registers of the late response contain frames that would be valid responses to the next request."""
    late = rtu.encode(1, long_response((bytes(6) + rtu.encode(2, GOOD) * 10)[:96]))
    line = Line(timing=SLOW)
    line.send_request(1, LONG_READ)
    line.wait(start_ms * MS)
    for at in range(0, len(late), 9):
        line.feed_bytes(late[at : at + 9])
        if line.session.capacity():
            line.send_request(2)
        assert len(line.sent) == 1, "the request would collide with the response"
        line.wait(9 * SLOW.character_ns)
    assert len(line.sent) == 2
    line.respond(b"\3\4real", unit=2)
    assert received(line) == [TimedOut, b"real"]


def test_truncated_response_is_not_completed_after_the_next_request() -> None:
    frame = rtu.encode(1, GOOD)
    line = Line()
    line.send_request()
    line.feed_bytes(frame[:5])
    line.wait(TIMEOUT + 100 * MS)
    line.send_request()
    assert len(line.sent) == 2
    line.feed_bytes(frame[5:])
    line.wait(2 * TIMEOUT)
    assert received(line) == [TimedOut, TimedOut]


@pytest.mark.parametrize("mode", Mode)
def test_timeout_reports_the_damaged_data_of_its_own_request(mode: Mode) -> None:
    frame = mode.encode(1, GOOD)
    line = Line(mode)
    for data in (frame[:5] + b"7" + frame[6:], frame[:6], b""):
        line.send_request()
        line.feed_bytes(data)
        assert line.wait(3 * TIMEOUT) == [TimedOut(READ, was_sent=True, damaged_bytes=len(data))]


@pytest.mark.parametrize("mode", Mode)
@pytest.mark.parametrize("baud", BAUDS)
@pytest.mark.parametrize("prefix", ["", "00", "0903fa", "other unit"])
def test_server_reads_a_request_in_chunks_of_any_size(mode: Mode, baud: int, prefix: str) -> None:
    before = mode.encode(OTHER, long_response()) if prefix == "other unit" else bytes.fromhex(prefix)
    for size in SIZES:
        words = random.Random(size).randbytes(96)
        slaves = Slaves(mode, timing=Timing.serial(mode, baud=baud))
        deliver(slaves, before + mode.encode(OURS, long_write(words)), size)
        slaves.wait(slaves.timing.patience_ns)
        assert slaves.responses() == [mode.encode(OURS, long_write()[:5])], size
        assert slaves.model.words[OURS][:96] == words
        assert slaves.session.counters.noise_bytes == (0 if prefix == "other unit" else len(before))


@pytest.mark.parametrize("timing", [Timing.serial(Mode.RTU, baud=115_200), Timing.over_tcp()])
@pytest.mark.parametrize("unit", [0, OURS])
def test_server_tolerates_the_longest_latency_timer(timing: Timing, unit: int) -> None:
    for size in SIZES:
        slaves = Slaves(timing=timing)
        deliver(slaves, rtu.encode(unit, long_write()), size, 255 * MS)
        assert slaves.model.words[OURS][:96] == WORDS, size


@pytest.mark.parametrize("unit", [OURS, OTHER])
@pytest.mark.parametrize("glitch", [b"", b"\0"])
def test_truncated_frame_does_not_hide_the_next_request(unit: int, glitch: bytes) -> None:
    frame = rtu.encode(unit, long_write())
    for cut in range(1, len(frame) - 1):
        slaves = Slaves()
        slaves.receive(frame[:cut])
        deliver(slaves, glitch + rtu.encode(OURS, READ) + glitch, 6, 50 * MS)
        slaves.wait(slaves.timing.patience_ns)
        assert slaves.responses() == [rtu.encode(OURS, b"\3\4\0\0\0\1")], cut


@pytest.mark.parametrize("unit", [OURS, OTHER])
@pytest.mark.parametrize("length", [96, 256], ids=["truncated", "complete"])
def test_request_inside_the_data_of_a_write_is_not_executed(unit: int, length: int) -> None:
    inner = rtu.encode(18, pdu.write_single_register(0, 0xBEEF))
    for offset in range(88):
        slaves = Slaves(timing=SLOW)
        words = (b"\x77" * offset + inner).ljust(96, b"\x77")
        deliver(slaves, rtu.encode(unit, long_write(words))[:length], 32)
        slaves.wait(10_000 * MS)
        assert slaves.model.words[18][:2] == b"\0\0", offset
        assert slaves.session.deadline_ns() is None


def test_checksum_that_matches_by_chance_at_a_pause_is_no_request() -> None:
    words = b"\x77" * 20 + rtu.encode(OURS, b"\x64" + b"\x77" * 5) + b"\x77" * 31
    slaves = Slaves(timing=SLOW)
    deliver(slaves, rtu.encode(OTHER, long_response(words)), 32)
    slaves.wait(10_000 * MS)
    assert slaves.responses() == []
