"""PDUs against the examples of the standard and a real capture."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.wire import pdu, pdu_files, pdu_identity, pdu_line
from drivers.modbus.wire.pdu import ExceptionCode, Table
from drivers.modbus.wire.pdu_files import FileRecord, FileSpan
from drivers.modbus.wire.pdu_identity import IdentityReader, ReadDeviceId, ServerId
from drivers.modbus.wire.pdu_response import response_error
from drivers.modbus.wire.pdu_size import NEEDS_MORE, UNKNOWN_SIZE, request_size, response_size
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.drivers.modbus.wire import request_builders
from tests.drivers.modbus.wire.pdu_rig import EXAMPLES, example, fuzz_identity, fuzz_response, fuzz_sizes

COILS_20_TO_29 = (True, False, True, True, False, False, True, True, True, False)  # clause 6.11, written out


@pytest.mark.parametrize(
    ("clause", "built"),
    [
        ("6.1", pdu.read(Table.COILS, start=19, count=19)),
        ("6.2", pdu.read(Table.DISCRETE_INPUTS, start=196, count=22)),
        ("6.3", pdu.read(Table.HOLDING_REGISTERS, start=107, count=3)),
        ("6.4", pdu.read(Table.INPUT_REGISTERS, start=8, count=1)),
        ("6.5", pdu.write_single_coil(172, on=True)),
        ("6.6", pdu.write_single_register(1, 3)),
        ("6.11", pdu.write_multiple_coils(19, COILS_20_TO_29)),
        ("6.12", pdu.write_multiple_registers(1, bytes.fromhex("000A0102"))),
        ("6.7", request_builders.read_exception_status()),
        ("6.8", request_builders.return_query_data(b"\xa5\x37")),
        ("6.9", request_builders.get_comm_event_counter()),
        ("6.10", request_builders.get_comm_event_log()),
        ("6.14", request_builders.read_file_record([FileSpan(4, 1, 2), FileSpan(3, 9, 2)])),
        ("6.15", request_builders.write_file_record([FileRecord(4, 7, bytes.fromhex("06AF04BE100D"))])),
        ("6.16", pdu.mask_write_register(4, and_mask=0xF2, or_mask=0x25)),
        (
            "6.17",
            pdu.read_write_multiple_registers(
                read_start=3, read_count=6, write_start=14, data=bytes.fromhex("00FF00FF00FF")
            ),
        ),
        ("6.18", request_builders.read_fifo_queue(1246)),
        ("6.21", pdu_identity.read_device_identification(ReadDeviceId.BASIC)),
    ],
)
def test_requests_match_the_standard(clause: str, built: bytes) -> None:
    assert built == example(clause)[0]


@pytest.mark.parametrize("name", EXAMPLES)
def test_responses_of_the_standard_are_accepted(name: str) -> None:
    request, response = example(name.split(maxsplit=1)[0])
    head, size = pdu.response_head(request)
    assert response.startswith(head)
    assert size in {len(response), 0}
    assert response_error(request, len(head), response) == ""


def test_bits_are_packed_from_the_least_significant_as_in_clause_6_1() -> None:
    status = pdu.unpack_bits(bytes.fromhex("CD6B05"), 19)
    assert status[:8] == (True, False, True, True, False, False, True, True)  # outputs 20 to 27, CD
    assert status[16:] == (True, False, True)  # outputs 36 to 38, 05
    assert pdu.pack_bits(status) == bytes.fromhex("CD6B05")


@settings(deadline=None)  # a shared machine may stall
@given(st.lists(st.booleans(), max_size=2000))
def test_packed_bits_round_trip(bits: list[bool]) -> None:
    packed = pdu.pack_bits(bits)
    assert len(packed) == (len(bits) + 7) // 8
    assert pdu.unpack_bits(packed, len(bits)) == tuple(bits)


@pytest.mark.parametrize(
    ("table", "count_max"),
    [
        (Table.COILS, 2000),
        (Table.DISCRETE_INPUTS, 2000),
        (Table.HOLDING_REGISTERS, 125),
        (Table.INPUT_REGISTERS, 125),
    ],
)
def test_reads_respect_the_limits_of_the_standard(table: Table, count_max: int) -> None:
    request = pdu.read(table, start=0x10000 - count_max, count=count_max)
    head, size = pdu.response_head(request)
    assert head[1] == size - 2
    assert size <= pdu.PDU_SIZE_MAX
    with pytest.raises(LocalProtocolError, match=f"expected 1..{count_max}"):
        pdu.read(table, start=0, count=count_max + 1)
    with pytest.raises(LocalProtocolError, match="expected 1"):
        pdu.read(table, start=0, count=0)
    with pytest.raises(LocalProtocolError, match=r"0\.\.65535"):
        pdu.read(table, start=0x10000 - count_max + 1, count=count_max)


def test_writes_respect_the_limits_of_the_standard() -> None:
    assert len(pdu.write_multiple_coils(0, [True] * 1968)) == 6 + 246
    assert len(pdu.write_multiple_registers(0, bytes(246))) == 6 + 246
    for build_invalid in (
        lambda: pdu.write_multiple_coils(0, [True] * 1969),
        lambda: pdu.write_multiple_coils(0, []),
        lambda: pdu.write_multiple_registers(0, bytes(248)),
        lambda: pdu.write_multiple_registers(0, b""),
        lambda: pdu.write_multiple_registers(0, b"\x00"),
        lambda: pdu.write_multiple_registers(0xFFFF, bytes(4)),
        lambda: pdu.write_single_register(0, 0x10000),
        lambda: pdu.write_single_register(0, -1),
        lambda: pdu.write_single_register(0x10000, 0),
        lambda: pdu.write_single_coil(-1, on=True),
        lambda: pdu.mask_write_register(0, and_mask=0x10000, or_mask=0),
        lambda: pdu.mask_write_register(0, and_mask=0, or_mask=-1),
    ):
        with pytest.raises(LocalProtocolError, match="expected"):
            build_invalid()


@settings(deadline=None)  # a shared machine may stall
@given(st.binary(max_size=300))
def test_arbitrary_request_is_rejected_or_has_a_valid_response_head(data: bytes) -> None:
    try:
        head, size = pdu.response_head(data)
    except LocalProtocolError:
        return
    assert head[0] == data[0]
    assert size <= pdu.PDU_SIZE_MAX


def test_exceptions_have_readable_descriptions() -> None:
    assert (
        pdu.describe_exception(2)
        == "exception 2 (illegal data address: the device has no such register or bit)"
    )
    assert "no response from the unit" in pdu.describe_exception(0x0B)
    assert pdu.describe_exception(0x55).startswith("exception 85 (not defined by the standard")
    for code in ExceptionCode:
        assert "not defined" not in pdu.describe_exception(code)
    # Clause 7: function 01 rejected with illegal data address.
    assert pdu.exception_response(1, ExceptionCode.ILLEGAL_DATA_ADDRESS) == bytes.fromhex("81 02")


def test_table_properties() -> None:
    assert [table.has_bits for table in Table] == [True, True, False, False]
    assert [table.is_writable for table in Table] == [True, False, True, False]


# --- variable-length responses ---


def data_of(clause: str) -> tuple[bytes, bytes]:
    """Return a clause's example request and the response data that a session delivers for it."""
    request, response = example(clause)
    return request, response[len(pdu.response_head(request)[0]) :]


def test_responses_of_the_standard_are_parsed() -> None:
    assert data_of("6.7")[1] == b"\x6d"
    assert pdu_line.event_counter(data_of("6.9")[1]) == (pdu_line.STATUS_BUSY, 264)
    log = pdu_line.event_log(data_of("6.10")[1])
    assert (log.status, log.events, log.messages, log.log) == (0, 264, 289, b"\x20\x00")
    assert pdu_files.file_records(*data_of("6.14")) == (
        bytes.fromhex("0DFE 0020"),
        bytes.fromhex("33CD 0040"),
    )
    assert data_of("6.17")[1] == bytes.fromhex("00FE 0ACD 0001 0003 000D 00FF")
    assert pdu_files.fifo_queue(data_of("6.18")[1]) == bytes.fromhex("01B8 1284")
    identity = pdu_identity.device_identification(data_of("6.21")[1])
    assert identity.conformity == 1
    assert identity.next_object is None
    assert identity.objects[::2] == ((0, b"Company identification"), (2, b"V2.11"))


def test_identification_in_two_parts_as_in_clause_6_21() -> None:
    reader = IdentityReader()
    assert reader.request() == bytes.fromhex("2B0E0100")
    # The number of objects is 03 in both parts of the example: it is the total over both.
    reader.handle_response(
        bytes.fromhex("01 FF 02 03") + b"\0\x16Company identification" + b"\1\x1cProduct codeXXXXXXXXXXXXXXXX"
    )
    assert reader.request() == bytes.fromhex("2B0E0102")
    reader.handle_response(bytes.fromhex("01 00 00 03 02 05") + b"V2.11")
    assert reader.request() is None
    assert list(reader.objects) == [0, 1, 2]


def test_endless_identification_is_detected() -> None:
    reader = IdentityReader()
    reader.handle_response(bytes.fromhex("01 FF 01 01 00 00"))
    with pytest.raises(RemoteProtocolError, match="after object 1 the device continues with 1"):
        reader.handle_response(bytes.fromhex("01 FF 01 01 01 00"))


@pytest.mark.parametrize(
    ("request_hex", "answer_hex", "fault"),
    [
        ("0C", "0C 07 0000 0108 0121 20 00", "found byte count 7 followed by 8 bytes"),
        ("0C", "0C 05 0000 0108 01", "byte count 5"),
        ("0C", "0C 47" + 71 * "00", "byte count 71"),
        ("11", "11 00", "server id"),
        ("11", "11 02 FF", "found byte count 2 followed by 1"),
        ("14 07 06 0004 0001 0002", "14 06 05 07 0DFE 0020", "expected 05 06"),
        ("14 07 06 0004 0001 0002", "14 06 03 06 0DFE 0020", "expected 05 06"),
        ("14 07 06 0004 0001 0002", "14 06 05 06 0DFE", "found 4 bytes, expected 6"),
        ("18 04DE", "18 0006 0003 01B8 1284", "FIFO count"),
        ("18 04DE", "18 0042 0020" + 32 * "0000", "FIFO count"),
        ("18 04DE", "18 00", "FIFO"),
        ("2B0E0100", "2B0E01 04 00 00 00", "conformity level 0x04"),
        ("2B0E0100", "2B0E01 01 01 00 00", "more follows 01"),
        ("2B0E0100", "2B0E01 01 00 00 01 00 05 41", "object 0x00 is truncated"),
        ("2B0E0100", "2B0E01 01 00 00 01 00", "object 0x00 is truncated"),
        ("2B0E0100", "2B0E01 01 00 00 00 00 01 41", "found 1 objects, expected 0"),
        ("2B0E0100", "2B0E01 01 00", "found 2 bytes"),
    ],
)
def test_malformed_responses_are_reported(request_hex: str, answer_hex: str, fault: str) -> None:
    request, response = bytes.fromhex(request_hex), bytes.fromhex(answer_hex)
    head, size = pdu.response_head(request)
    assert size == 0
    assert response.startswith(head[:1])
    assert fault in response_error(request, len(head), response)


def test_custom_requests_accept_any_response_data() -> None:
    request = pdu.raw(0x41, b"\1\2\3")
    assert request == bytes.fromhex("41010203")
    assert pdu.response_head(request) == (b"\x41", 0)
    assert response_error(request, 1, b"\x41anything") == ""
    assert pdu.response_head(pdu.raw(0x2B, b"\x0d\0")) == (b"\x2b\x0d", 0)  # CANopen, clause 6.20
    assert response_error(b"\x2b\x0d\0", 2, b"\x2b\x0d??") == ""
    for function, data in ((0, b""), (128, b""), (1, bytes(253))):
        with pytest.raises(LocalProtocolError, match="expected"):
            pdu.raw(function, data)


def test_limits_of_requests() -> None:
    assert len(
        pdu.read_write_multiple_registers(read_start=0, read_count=125, write_start=0, data=bytes(242))
    )
    for build_invalid in (
        lambda: pdu.read_write_multiple_registers(read_start=0, read_count=126, write_start=0, data=b"\0\0"),
        lambda: pdu.read_write_multiple_registers(read_start=0, read_count=1, write_start=0, data=bytes(244)),
        lambda: pdu.read_write_multiple_registers(read_start=0, read_count=1, write_start=0, data=b"\0"),
        lambda: pdu_identity.read_device_identification(ReadDeviceId.BASIC, 256),
    ):
        with pytest.raises(LocalProtocolError, match="expected"):
            build_invalid()


@pytest.mark.parametrize("name", EXAMPLES)
def test_pdu_length_is_determined_from_its_prefix(name: str) -> None:
    for complete, size_of in zip(
        example(name.split(maxsplit=1)[0]), (request_size, response_size), strict=True
    ):
        sizes = {size_of(complete[:cut]) for cut in range(len(complete) + 1)}
        if name.startswith("6.8 "):
            assert sizes == {NEEDS_MORE, UNKNOWN_SIZE}  # data of any length is looped back
        else:
            assert sizes == {NEEDS_MORE, len(complete)}
            assert size_of(complete + b"more") == len(complete)


def test_lengths_of_other_pdus() -> None:
    assert response_size(b"\x83") == 2
    assert request_size(b"\x08\x00\x0b") == response_size(b"\x08\x00\x0b") == 5
    assert response_size(b"\x11\x03abc") == 5
    for size_of in (request_size, response_size):
        assert size_of(b"\x41") == size_of(b"\x2b\x0d") == UNKNOWN_SIZE


def test_event_bytes_are_described_as_in_clause_6_10() -> None:
    assert pdu_line.describe_event(0x00) == "communication restarted"
    assert pdu_line.describe_event(0x04) == "entered listen only mode"
    assert pdu_line.describe_event(0xE2) == "received: communication error, in listen only mode, broadcast"
    assert pdu_line.describe_event(0x41) == "answered: exception 1 to 3 sent"
    assert pdu_line.describe_event(0x40) == "answered"
    assert "not defined" in pdu_line.describe_event(0x20)


# modbus-part1.pcap of ITI/ICS-Security-Tools (Creative Commons Attribution 4.0), by frame numbers.
CAPTURED = {
    "17, 18": ("08 0001 0000", "08 0001 0000"),
    "23, 24": ("08 000A 0000", "08 000A 0000"),
    "40, 41": ("11", "11 12 00 FF 57696E6770617468204C696D69746564"),
    "57, 58": ("03 0005 0002", "03 04 0009 0018"),
    "66, 67": ("06 0005 000B", "06 0005 000B"),
}


@pytest.mark.parametrize("frames", CAPTURED)
def test_captured_responses_are_accepted(frames: str) -> None:
    request, response = (bytes.fromhex(text) for text in CAPTURED[frames])
    head, size = pdu.response_head(request)
    assert response.startswith(head)
    assert size in {len(response), 0}
    assert response_error(request, len(head), response) == ""
    assert response_size(response) == len(response)
    assert request_size(request) == len(request)


def test_captured_server_id_is_parsed() -> None:
    server_id = pdu_identity.server_id(bytes.fromhex(CAPTURED["40, 41"][1])[1:])
    assert server_id.is_running() is True
    assert server_id.data[2:] == b"Wingpath Limited"
    assert ServerId(b"\x09\x00").is_running() is False
    assert ServerId(b"abc").is_running() is None
    assert ServerId(b"abc\xff").is_running(id_size=3) is True


# --- fuzzing, with plain functions that a longer campaign can call ---


@settings(deadline=None, max_examples=500)
@given(st.integers(0, 30), st.binary(max_size=260))
def test_any_response_is_valid_or_has_an_error_description(choice: int, data: bytes) -> None:
    fuzz_response(choice, data)


@settings(deadline=None, max_examples=300)
@given(st.binary(max_size=120))
def test_any_bytes_have_one_length_or_none(data: bytes) -> None:
    fuzz_sizes(data)


identity_part = st.builds(
    lambda head, objects: head + b"".join(bytes((key, len(value))) + value for key, value in objects),
    st.tuples(st.sampled_from([1, 3, 0x83]), st.sampled_from([0, 0xFF]), st.integers(0, 255), st.just(9)).map(
        bytes
    ),
    st.lists(st.tuples(st.integers(0, 255), st.binary(max_size=9)), max_size=4),
)


@settings(deadline=None, max_examples=300)
@given(st.lists(st.one_of(identity_part, st.binary(max_size=40))))
def test_any_identification_terminates(parts: list[bytes]) -> None:
    fuzz_identity(parts)
