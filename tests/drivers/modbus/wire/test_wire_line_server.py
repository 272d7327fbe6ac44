"""Slaves on a shared line: which frames they handle, and when they respond."""

from __future__ import annotations

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.wire import pdu
from drivers.modbus.wire.line import Mode, Timing
from drivers.modbus.wire.line_server import LineServer
from drivers.modbus.wire.line_server_session import LineServerSession
from drivers.modbus.wire.pdu import ExceptionCode, Table
from drivers.modbus.wire.respond import Responder
from drivers.modbus.wire.server import DEFERRED_MAX, Indication
from gateway.core.errors import LocalProtocolError
from tests.drivers.modbus.wire.line_rig import MS, OTHER, OURS, Registers, Slaves, fuzz_line_server

READ = pdu.read(Table.HOLDING_REGISTERS, start=1, count=2)
ANSWER = bytes.fromhex("03 04 0001 0002")
WRITE = pdu.write_single_register(5, 0xBEEF)


@pytest.fixture(params=list(Mode))
def slaves(request: pytest.FixtureRequest) -> Slaves:
    return Slaves(request.param)


def test_response_follows_the_inter_frame_silence(slaves: Slaves) -> None:
    received_ns = slaves.now
    slaves.receive_frame(OURS, READ)
    slaves.wait(100 * MS)
    assert slaves.transmitted == [(received_ns + slaves.timing.silence_ns, slaves.mode.encode(OURS, ANSWER))]
    assert slaves.taken == [Indication(OURS, 3, None)]


def test_each_unit_responds_with_its_own_address(slaves: Slaves) -> None:
    for unit in (OURS, 18):
        slaves.receive_frame(unit, READ)
        slaves.wait(100 * MS)
    assert slaves.responses() == [slaves.mode.encode(unit, ANSWER) for unit in (OURS, 18)]


def test_traffic_of_other_units_is_ignored(slaves: Slaves) -> None:
    bits = pdu.read(Table.COILS, start=0x300, count=20)
    for body in (READ, ANSWER, bits, bytes((1, 3, 1, 2, 3)), WRITE, WRITE, b"\x83\x02"):
        slaves.receive_frame(OTHER, body)
        slaves.wait(5 * MS)
    slaves.wait(100 * MS)
    assert slaves.transmitted == []
    assert slaves.taken == []
    assert (slaves.session.counters.frames, slaves.station.messages) == (7, 7)
    assert slaves.session.counters.noise_bytes == 0
    assert slaves.model.words[OURS][10:12] == b"\0\5"


def test_request_directly_after_another_units_response_is_handled(slaves: Slaves) -> None:
    slaves.receive(
        slaves.mode.encode(OTHER, READ) + slaves.mode.encode(OTHER, ANSWER) + slaves.mode.encode(OURS, READ)
    )
    slaves.wait(100 * MS)
    assert slaves.responses() == [slaves.mode.encode(OURS, ANSWER)]


def test_response_is_dropped_if_the_client_sent_another_request(slaves: Slaves) -> None:
    slaves.receive(slaves.mode.encode(OURS, READ) + slaves.mode.encode(OTHER, READ))
    slaves.wait(100 * MS)
    assert slaves.transmitted == []
    assert slaves.session.counters.late == 1


def test_over_tcp_all_requests_of_a_segment_are_answered_in_order(slaves: Slaves) -> None:
    slaves = Slaves(slaves.mode, timing=Timing.over_tcp())
    slaves.receive(b"".join(slaves.mode.encode(OURS, READ) for _ in range(5)))
    assert slaves.responses() == [slaves.mode.encode(OURS, ANSWER)] * 5


def test_broadcast_is_executed_by_all_units_without_a_response(slaves: Slaves) -> None:
    slaves.receive_frame(0, WRITE)
    slaves.wait(100 * MS)
    assert slaves.transmitted == []
    assert all(registers[10:12] == b"\xbe\xef" for registers in slaves.model.words.values())
    assert slaves.session.counters.broadcasts == 1


def test_illegal_address_and_unknown_function_give_exceptions(slaves: Slaves) -> None:
    slaves.receive_frame(OURS, pdu.read(Table.HOLDING_REGISTERS, start=99, count=2))
    slaves.wait(100 * MS)
    slaves.receive_frame(OURS, bytes((100, 1, 2, 3)))
    slaves.wait(slaves.timing.patience_ns + 100 * MS)
    assert slaves.responses() == [
        slaves.mode.encode(OURS, b"\x83\x02"),
        slaves.mode.encode(OURS, b"\xe4\x01"),
    ]
    assert slaves.session.counters.exceptions == {2: 1, 1: 1}


def test_corrupted_frame_is_counted_and_ignored(slaves: Slaves) -> None:
    bad = bytearray(slaves.mode.encode(OURS, WRITE))
    bad[4] ^= 1
    slaves.receive(bytes(bad))
    slaves.wait(slaves.timing.patience_ns)
    assert slaves.transmitted == []
    assert slaves.model.words[OURS][10:12] == b"\0\5"
    assert (slaves.session.counters.check_errors, slaves.station.damaged_frames) == (1, 1)
    slaves.receive_frame(OURS, READ)
    slaves.wait(100 * MS)
    assert slaves.responses() == [slaves.mode.encode(OURS, ANSWER)]


def test_deferred_write_gets_its_response_when_completed(slaves: Slaves) -> None:
    slaves.model.is_slow = True
    slaves.receive_frame(OURS, WRITE)
    slaves.wait(100 * MS)
    assert slaves.transmitted == []
    assert slaves.session.conclude(("write", OURS, 5), None)
    slaves.flush()
    assert slaves.responses() == [slaves.mode.encode(OURS, WRITE)]
    assert not slaves.session.conclude(("write", OURS, 5), None)


def test_late_outcome_of_a_deferred_write_is_not_sent(slaves: Slaves) -> None:
    slaves.model.is_slow = True
    slaves.receive_frame(OURS, WRITE)
    slaves.wait(100 * MS)
    slaves.receive_frame(OTHER, READ)
    assert not slaves.session.conclude(("write", OURS, 5), None)
    slaves.wait(100 * MS)
    assert slaves.transmitted == []


def test_over_tcp_later_responses_wait_for_a_pending_write(slaves: Slaves) -> None:
    slaves = Slaves(slaves.mode, timing=Timing.over_tcp())
    slaves.model.is_slow = True
    slaves.receive(slaves.mode.encode(OURS, WRITE) + slaves.mode.encode(OURS, READ))
    assert slaves.transmitted == []
    slaves.session.conclude(("write", OURS, 5), ExceptionCode.SERVER_DEVICE_FAILURE)
    slaves.flush()
    assert slaves.responses() == [slaves.mode.encode(OURS, b"\x86\x04"), slaves.mode.encode(OURS, ANSWER)]


def test_over_tcp_pending_writes_are_limited_without_a_busy_exception(slaves: Slaves) -> None:
    slaves = Slaves(slaves.mode, timing=Timing.over_tcp())
    slaves.model.is_slow = True
    for at in range(DEFERRED_MAX + 1):
        slaves.receive_frame(OURS, pdu.write_single_register(at, 1))
    for at in range(DEFERRED_MAX):
        assert slaves.session.conclude(("write", OURS, at), None)
    slaves.flush()
    assert slaves.responses()[-1] == slaves.mode.encode(OURS, b"\x86\x04")


def test_the_own_echo_is_not_a_request(slaves: Slaves) -> None:
    slaves = Slaves(slaves.mode, has_echo=True)
    slaves.receive_frame(OURS, WRITE)
    slaves.wait(100 * MS)
    slaves.receive(slaves.transmitted[0][1])
    slaves.wait(100 * MS)
    assert len(slaves.transmitted) == 1
    assert slaves.session.counters.echoes == 1


def test_echo_is_detected_on_a_read(slaves: Slaves) -> None:
    for request in (READ, WRITE):
        slaves.receive_frame(OURS, request)
        slaves.wait(100 * MS)
        slaves.receive(slaves.transmitted[-1][1])
        slaves.wait(100 * MS)
    assert len(slaves.transmitted) == 2
    assert slaves.session.counters.echoes == 2


def test_link_loss_discards_partial_frames(slaves: Slaves) -> None:
    slaves.receive_frame(OURS, READ)
    slaves.receive(b":11" if slaves.mode is Mode.ASCII else b"\x11\x03")
    assert slaves.session.lost(slaves.now) == []
    assert slaves.session.deadline_ns() is None
    slaves.receive_frame(18, READ)
    slaves.wait(100 * MS)
    assert slaves.responses()[-1] == slaves.mode.encode(18, ANSWER)


def test_invalid_slave_addresses_are_rejected() -> None:
    for unit in (0, 248):
        with pytest.raises(LocalProtocolError, match=f"unit: found {unit}"):
            LineServerSession(
                LineServer(Responder(Registers())), units=(unit,), mode=Mode.RTU, timing=Timing.over_tcp()
            )


frames = [mode.encode(unit, body) for mode in Mode for unit in (0, 3, OURS) for body in (READ, WRITE, ANSWER)]


@settings(deadline=None)
@given(st.lists(st.one_of(st.binary(max_size=12), st.sampled_from(frames)), max_size=8).map(b"".join))
def test_any_bytes(data: bytes) -> None:
    fuzz_line_server(data)


def test_many_bytes() -> None:
    generator = random.Random(22)
    for _ in range(300):
        fuzz_line_server(b"".join(generator.choice([generator.randbytes(5), *frames]) for _ in range(5)))
