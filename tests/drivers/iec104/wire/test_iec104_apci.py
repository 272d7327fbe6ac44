"""Framing of a byte stream: captures in any segmentation, and invalid frames."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.iec104.wire import apci
from drivers.iec104.wire.terms import Function
from gateway.core.errors import RemoteProtocolError
from tests.drivers.iec104.octets import captured_frames

FRAMES = [frame for _, frame in captured_frames()]


@pytest.mark.parametrize("size", [1, 2, 3, 5, 7, 64, 1 << 20])
def test_frames_come_out_of_any_segmentation(size: int) -> None:
    stream = b"".join(FRAMES)
    framer, received = apci.Framer(), []
    for start in range(0, len(stream), size):
        framer.feed(stream[start : start + size], received)
    assert received == FRAMES


@pytest.mark.parametrize("function", Function)
def test_every_function(function: Function) -> None:
    assert apci.decode(apci.u_frame(function)) == apci.Frame(function=function)


@given(st.integers(0, 32767), st.integers(0, 32767), st.binary(min_size=1, max_size=249))
def test_sequence_numbers_and_data_round_trip(send: int, receive: int, asdu: bytes) -> None:
    assert apci.decode(apci.i_frame(send, receive, asdu)) == apci.Frame(send, receive, None, asdu)
    assert apci.decode(apci.s_frame(receive)) == apci.Frame(receive=receive)


@pytest.mark.parametrize(
    ("octets", "fault"),
    [
        ("00", "frame: found 00, expected it to start with 68"),  # iec104-dissect packet 7
        ("0168", "found 01 68"),  # iec104-dissect packet 9
        ("6803436a", "found length 3, expected at least 4"),
    ],
)
def test_invalid_frame_raises_remote_protocol_error(octets: str, fault: str) -> None:
    frames: list[bytes] = []
    with pytest.raises(RemoteProtocolError, match=fault):
        apci.Framer().feed(bytes.fromhex("680443000000" + octets), frames)
    assert frames == [bytes.fromhex("680443000000")]


@pytest.mark.parametrize(
    ("octets", "fault"),
    [
        ("680403000000", "found control octet 0x03, expected exactly one function"),
        ("680447000000", "found control octet 0x47"),
        ("6804ff000000", "found control octet 0xff"),
    ],
)
def test_invalid_control_fields_are_rejected(octets: str, fault: str) -> None:
    with pytest.raises(RemoteProtocolError, match=fault):
        apci.decode(bytes.fromhex(octets))


def test_control_field_is_decoded_despite_wrong_length() -> None:
    assert apci.decode(bytes.fromhex("680400000000")) == apci.Frame(0, 0)
    assert apci.decode(bytes.fromhex("68050100020000")) == apci.Frame(receive=1)
    assert apci.decode(bytes.fromhex("68054300000000")).function is Function.TESTFR_ACT


@given(st.lists(st.one_of(st.binary(max_size=300), st.sampled_from(FRAMES)), max_size=12))
@settings(max_examples=500, deadline=None)
def test_framer_buffers_less_than_a_frame_for_any_bytes(chunks: list[bytes]) -> None:
    framer, frames = apci.Framer(), []
    try:
        for chunk in chunks:
            framer.feed(chunk, frames)
            assert len(framer._rest) < apci.FRAME_SIZE_MAX
    except RemoteProtocolError:
        pass
    assert sum(map(len, frames)) <= sum(map(len, chunks))
    for frame in frames:
        assert 6 <= len(frame) <= apci.FRAME_SIZE_MAX
