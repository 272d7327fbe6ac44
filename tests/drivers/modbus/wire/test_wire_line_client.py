"""The client on a line without transaction identifiers: send timing and response matching."""

from __future__ import annotations

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Broadcast, ExceptionResponse, Lost, Mismatched, Response, TimedOut
from drivers.modbus.wire.line import Mode, Timing
from drivers.modbus.wire.pdu import Table
from gateway.core.errors import LocalProtocolError
from tests.drivers.modbus.wire.line_rig import DATA, GOOD, MS, READ, TIMEOUT, Line, fuzz_line_client

OTHER = pdu.read(Table.HOLDING_REGISTERS, start=40, count=2)
LONGER = pdu.read(Table.HOLDING_REGISTERS, start=80, count=3)


@pytest.fixture(params=list(Mode))
def line(request: pytest.FixtureRequest) -> Line:
    return Line(request.param)


def test_request_and_response(line: Line) -> None:
    line.send_request()
    assert line.sent == [(line.now, line.mode.encode(1, READ))]
    assert line.session.capacity() == 0
    assert line.respond() == [Response(READ, DATA, line.now)]
    assert line.session.capacity() == 1
    assert line.session.deadline_ns() is None
    assert (line.session.counters.requests, line.session.counters.answers) == (1, 1)


def test_response_received_byte_by_byte(line: Line) -> None:
    line.send_request()
    (event,) = line.feed_bytes(line.mode.encode(1, GOOD), apart_ns=line.timing.character_ns)
    assert isinstance(event, Response)
    assert line.session.counters.noise_bytes == 0


def test_exception_response(line: Line) -> None:
    line.send_request()
    assert line.respond(b"\x83\x02") == [ExceptionResponse(READ, 2, line.now)]
    assert line.session.counters.exceptions == {2: 1}


def test_rtu_silence_precedes_every_frame() -> None:
    # Serial Line V1.02 §2.5.1.1: 3.5 characters of 11 bits; 1.750 ms above 19,200 baud.
    for baud, silence_ns in ((9600, 4_010_417), (19_200, 2_005_209), (115_200, 1_750_000)):
        line = Line(timing=Timing.serial(Mode.RTU, baud=baud))
        assert abs(line.timing.silence_ns - silence_ns) < 10
        line.send_request()
        line.respond()
        received_ns = line.now
        line.send_request(2)
        assert len(line.sent) == 1
        line.wait(TIMEOUT)
        assert line.sent[1][0] == received_ns + line.timing.silence_ns


def test_no_inter_frame_silence_over_tcp() -> None:
    line = Line(timing=Timing.over_tcp())
    line.send_request()
    line.respond()
    line.send_request(2)
    assert len(line.sent) == 2


def test_timeout_excludes_transmission_time_of_request_and_response(line: Line) -> None:
    line.send_request()
    characters = len(line.mode.encode(1, READ)) + len(line.mode.encode(1, GOOD))
    assert line.wait(TIMEOUT) == []
    assert line.wait(characters * line.timing.character_ns) == [TimedOut(READ, was_sent=True)]
    assert line.session.counters.timeouts == 1


def test_after_a_timeout_nothing_is_sent_until_the_line_is_silent(line: Line) -> None:
    line.send_request()
    line.wait(2 * TIMEOUT)
    line = Line(line.mode)
    line.send_request()
    line.events.clear()
    while not line.events:
        line.wait(MS)
    line.send_request(2, token="next")
    late = line.mode.encode(1, GOOD)
    line.feed_bytes(late, apart_ns=line.timing.character_ns)  # the late response arrives at this moment
    received_ns = line.now - line.timing.character_ns
    assert len(line.sent) == 1
    assert line.session.counters.late == 1
    line.wait(TIMEOUT // 2)
    assert line.sent[1][0] == received_ns + line.timing.quiet_ns
    (event,) = line.respond(unit=2)
    assert isinstance(event, Response)
    assert event.token == "next"


def test_late_response_from_another_slave_is_counted_and_ignored(line: Line) -> None:
    line.send_request(1)
    line.wait(2 * TIMEOUT)
    line.send_request(2)
    assert line.respond(unit=1) == []
    assert line.session.counters.late == 1
    (event,) = line.respond(unit=2)
    assert isinstance(event, Response)


def test_request_waits_if_a_late_response_could_match_it(line: Line) -> None:
    line.send_request(1, READ)
    line.wait(TIMEOUT + 100 * MS)
    line.send_request(1, OTHER)  # same slave, function and count: the responses would be indistinguishable
    assert len(line.sent) == 1
    assert line.respond() == []
    assert line.session.counters.late == 1
    line.wait(TIMEOUT + 200 * MS)
    assert [frame for _, frame in line.sent] == [line.mode.encode(1, READ), line.mode.encode(1, OTHER)]


def test_retry_is_sent_without_waiting_and_accepts_either_response(line: Line) -> None:
    line.send_request(1, READ)
    line.wait(TIMEOUT + 100 * MS)
    line.send_request(1, READ)
    line.wait(line.timing.quiet_ns)
    assert len(line.sent) == 2
    (event,) = line.respond()
    assert isinstance(event, Response)
    line.send_request(1, OTHER)  # one more response is outstanding
    line.wait(100 * MS)
    assert len(line.sent) == 2
    assert line.respond() == []
    line.wait(2 * TIMEOUT)
    assert len(line.sent) == 3


def test_response_of_another_shape_does_not_clear_an_outstanding_one(line: Line) -> None:
    line.send_request(1, READ)
    line.wait(TIMEOUT + 100 * MS)
    line.send_request(1, READ)
    line.wait(400 * MS)
    line.respond()  # responds to the first request; the second response is outstanding
    line.send_request(1, LONGER)
    line.wait(line.timing.silence_ns)
    assert line.respond(bytes((3, 6)) + DATA + b"\0\3") == [Response(LONGER, DATA + b"\0\3", line.now)]
    line.send_request(1, OTHER)
    line.wait(TIMEOUT)
    assert len(line.sent) == 3, "its response would be indistinguishable from the outstanding one"
    assert line.respond() == []
    line.wait(TIMEOUT)
    assert len(line.sent) == 4


def test_outstanding_response_may_arrive_after_reconnecting_to_a_converter(line: Line) -> None:
    line.send_request(1, READ)
    line.wait(100 * MS)
    line.session.lost(line.now)
    line.send_request(1, OTHER)
    line.wait(100 * MS)
    assert len(line.sent) == 1
    assert line.respond() == []
    line.wait(TIMEOUT)
    assert len(line.sent) == 2


def test_late_response_of_another_shape_is_ignored(line: Line) -> None:
    line.send_request(1, READ)
    line.wait(TIMEOUT + 100 * MS)
    line.send_request(1, LONGER)
    line.wait(50 * MS)
    assert len(line.sent) == 2
    assert line.respond() == []
    assert line.respond(bytes((3, 6)) + DATA + b"\0\3") == [Response(LONGER, DATA + b"\0\3", line.now)]
    assert (line.session.counters.late, line.session.counters.mismatched) == (1, 0)


@pytest.mark.parametrize("body", [bytes((3, 2, 0, 1)), bytes((4, 4)) + DATA, b"\x84\x02"])
def test_response_of_the_wrong_shape_is_a_mismatch(line: Line, body: bytes) -> None:
    line.send_request()
    (event,) = line.respond(body)
    assert isinstance(event, Mismatched)
    assert event.found == f"unit 1, {len(body)} bytes {body.hex(' ')}"


def test_a_write_must_be_echoed_exactly(line: Line) -> None:
    for body, expected in (
        (pdu.write_single_register(7, 5), Response),
        (pdu.write_single_register(7, 6), Mismatched),
    ):
        line.send_request(1, pdu.write_single_register(7, 5))
        line.wait(line.timing.silence_ns)
        (event,) = line.respond(body)
        assert type(event) is expected
        line.wait(TIMEOUT)


def test_noise_before_the_response_is_only_counted(line: Line) -> None:
    line.send_request()
    line.feed_bytes(b"\xff\x00")
    line.respond()
    line.wait(line.timing.patience_ns)
    assert [type(event) for event in line.events] == [Response]
    assert line.session.counters.noise_bytes == 2


def test_noise_resembling_a_response_header_only_delays_the_response() -> None:
    line = Line()
    line.send_request()
    line.feed_bytes(bytes((9, 3, 250)))
    assert line.respond() == []
    assert [type(event) for event in line.wait(line.timing.patience_ns)] == [Response]
    assert line.session.counters.check_errors == 1


def test_response_after_such_noise_is_found_at_the_timeout() -> None:
    line = Line(timing=Timing.over_tcp(patience_ns=10 * TIMEOUT))
    line.send_request()
    line.feed_bytes(bytes((9, 3, 250)))
    line.respond()
    assert [type(event) for event in line.wait(TIMEOUT)] == [Response]


def test_corrupted_response_causes_a_timeout(line: Line) -> None:
    line.send_request()
    bad = bytearray(line.mode.encode(1, GOOD))
    bad[5] ^= 1
    line.feed_bytes(bytes(bad))
    assert [type(event) for event in line.wait(2 * TIMEOUT)] == [TimedOut]
    assert line.session.counters.check_errors == 1


def test_request_times_out_unsent_on_a_continuously_noisy_line(line: Line) -> None:
    line.send_request()
    line.wait(2 * TIMEOUT)
    line.events.clear()
    line.feed_bytes(b"\xff")
    line.send_request(2)
    for _ in range(3000):
        line.feed_bytes(b"\xff")
        line.wait(MS // 2)
    if line.timing.silence_ns:
        (event,) = line.events
        assert isinstance(event, TimedOut)
        assert not event.was_sent
        assert "bytes of damaged data" in event.describe("1 s")
        assert len(line.sent) == 1


def test_custom_function_response_is_delimited_by_silence() -> None:
    line = Line()
    line.send_request(1, pdu.raw(100, b"\1\2"))
    body = bytes((100,)) + bytes(range(33))
    assert line.respond(body) == []
    (event,) = line.wait(line.timing.patience_ns)
    assert isinstance(event, Response)
    assert event.data == body[1:]


# --- broadcasts --------------------------------------------------------------------------------------------


def test_broadcast_completes_after_the_turnaround_delay(line: Line) -> None:
    line.send_request(0, pdu.write_single_register(1, 1))
    start, frame = line.sent[0]
    turnaround = len(frame) * line.timing.character_ns + line.timing.turnaround_ns
    assert line.wait(turnaround - 1) == []
    assert line.wait(1) == [Broadcast(pdu.write_single_register(1, 1), start)]
    assert line.session.counters.broadcasts == 1
    assert line.session.counters.timeouts == 0


def test_a_read_is_never_broadcast(line: Line) -> None:
    with pytest.raises(LocalProtocolError, match="function 3 as a broadcast"):
        line.send_request(0, READ)
    assert line.session.capacity() == 1


# --- echo --------------------------------------------------------------------------------------------------


def test_echo_is_stripped_exactly(line: Line) -> None:
    line = Line(line.mode, has_echo=True)
    write = pdu.write_single_register(1, 1)
    line.send_request(1, write)
    assert line.respond(write) == []  # the echo
    assert [type(event) for event in line.respond(write)] == [Response]
    assert line.session.counters.echoes == 1
    line.wait(TIMEOUT)
    line.send_request()
    echo_and_response = line.sent[-1][1] + line.mode.encode(1, GOOD)
    assert [type(event) for event in line.feed_bytes(echo_and_response, apart_ns=1)] == [Response]
    assert (line.session.counters.echoes, line.session.counters.collisions) == (2, 0)


def test_a_damaged_echo_is_a_collision(line: Line) -> None:
    line = Line(line.mode, has_echo=True)
    line.send_request()
    frame = line.sent[0][1]
    line.feed_bytes(frame[:5] + b"\0" + frame[6:])
    assert line.session.counters.collisions == 1
    line.respond()
    line.wait(line.timing.patience_ns)
    assert [type(event) for event in line.events] == [Response]


def test_echo_is_detected_on_a_read_and_expected_afterwards(line: Line) -> None:
    line.send_request()
    line.feed_bytes(line.sent[0][1] + line.mode.encode(1, GOOD))
    write = pdu.write_single_register(1, 1)
    line.wait(TIMEOUT)
    line.send_request(1, write)
    assert line.respond(write) == []
    assert [type(event) for event in line.respond(write)] == [Response]
    assert line.session.counters.noise_bytes == 0
    line.session.lost(line.now)  # the adapter may have been replaced
    line.send_request(1, write)
    assert [type(event) for event in line.respond(write)] == [Response]


# --- session interface ---


def test_link_loss_fails_the_request_and_resets_the_state(line: Line) -> None:
    line.send_request()
    line.feed_bytes(line.mode.encode(1, GOOD)[:4])
    assert line.session.lost(line.now) == [Lost(READ, was_sent=True)]
    assert line.session.deadline_ns() is None
    line.send_request(2)
    assert [type(event) for event in line.respond(unit=2)] == [Response]
    line.send_request(2)
    assert line.session.lost(line.now) == [Lost(READ, was_sent=not line.timing.silence_ns)]


def test_invalid_calls_raise_local_protocol_error(line: Line) -> None:
    with pytest.raises(LocalProtocolError, match="unit: found 256"):
        line.send_request(256)
    line.send_request()
    with pytest.raises(LocalProtocolError, match="check capacity"):
        line.send_request()


def test_blocked_link_causes_no_busy_loop(line: Line) -> None:
    line.send_request()
    line.respond()
    session = line.session
    session.request(1, READ, token=1, timeout_ns=TIMEOUT, now_ns=line.now)
    for _ in range(3):  # the transport cannot send
        due = session.deadline_ns()
        assert due is not None
        if session.on_deadline(due):
            break
    else:
        raise AssertionError("more than two deadlines for one request")


frames = [mode.encode(unit, GOOD) for mode in Mode for unit in (1, 2, 3)]


@settings(deadline=None)
@given(st.lists(st.one_of(st.binary(max_size=12), st.sampled_from(frames)), max_size=8).map(b"".join))
def test_any_bytes(data: bytes) -> None:
    fuzz_line_client(data)


def test_many_bytes() -> None:
    generator = random.Random(22)
    for _ in range(300):
        fuzz_line_client(b"".join(generator.choice([generator.randbytes(5), *frames]) for _ in range(5)))


@pytest.mark.parametrize(("attempts", "late"), [(1, 0), (1, 1), (2, 1), (2, 2), (3, 3)])
def test_a_very_late_response_does_not_count_for_another_read(line: Line, attempts: int, late: int) -> None:
    for _ in range(attempts):
        line.send_request(1, READ)
        line.wait(5 * TIMEOUT)
    line.events.clear()
    line.send_request(1, OTHER)
    for body in [GOOD] * late + [b"\3\4true"] * (attempts + 1 - late):
        line.wait(50 * MS)
        line.respond(body)
    assert line.events == [Response(OTHER, b"true", line.now)]
    line.send_request(1, READ)
    line.wait(50 * MS)
    assert line.respond(b"\3\4true") == [], "a repeated read may have another response"


def test_a_very_late_response_to_function_23_confirms_no_other_write_and_repeats_none(line: Line) -> None:
    poll, command = (
        pdu.read_write_multiple_registers(read_start=0, read_count=2, write_start=address, data=b"\0\1")
        for address in (99, 4)
    )
    line.send_request(1, poll)
    line.wait(5 * TIMEOUT)
    line.send_request(1, command)
    line.wait(50 * MS)
    assert [type(event) for event in line.respond(b"\x17\4late")] == [Mismatched]
    line.wait(5 * TIMEOUT)
    assert len(line.sent) == 2
    line.send_request(1, command)
    line.wait(50 * MS)
    assert line.respond(b"\x17\4true") == [Response(command, b"true", line.now)]


@pytest.mark.parametrize(("delay_ns", "is_reported"), [(TIMEOUT * 3 // 2, False), (3 * TIMEOUT, True)])
def test_a_very_late_response_is_reported(line: Line, delay_ns: int, is_reported: bool) -> None:
    line.send_request(1, READ)
    line.wait(delay_ns)
    line.respond()
    line.respond(unit=2)
    assert line.session.unanswered.late_units(line.now) == [1] * is_reported
    assert line.session.unanswered.late_units(line.now + 601 * TIMEOUT) == []


@pytest.mark.parametrize("attempts", [1, 2, 5])
@pytest.mark.parametrize("gap_ns", [50 * MS, TIMEOUT * 9 // 10])
def test_a_stalled_slave_responds_to_every_attempt(line: Line, attempts: int, gap_ns: int) -> None:
    for _ in range(attempts):
        line.send_request(1, READ)
        line.wait(3 * TIMEOUT)
    line.send_request(1, READ)
    line.wait(50 * MS)
    line.respond()
    line.events.clear()
    line.send_request(1, OTHER)
    for _ in range(attempts):
        line.wait(gap_ns)
        line.respond()
    assert line.events == []
    sent = len(line.sent)
    while len(line.sent) == sent and not line.events:
        line.wait(50 * MS)
    line.respond(b"\3\4true")
    assert line.events == [Response(OTHER, b"true", line.now)]
