"""MLLP framing: what real senders produce, and what is rejected."""

from __future__ import annotations

import random

import pytest

from drivers.hl7.wire.mllp import LAST_BYTE_NS, NOISE_BYTES_MAX, STALL_NS, MllpSession
from gateway.core.errors import RemoteProtocolError
from tests.support.declared_limits import reaches

ONE = b"MSH|^~\\&|A|B|C|D|20260101||ADT^A01|1|P|2.5\rPID|||4711\r"
TWO = ONE.replace(b"|1|P", b"|2|P")


def session(size_max: int = 10_000) -> MllpSession:
    return MllpSession(size_max=size_max)


def mllp_frames(*messages: bytes) -> bytes:
    return b"".join(b"\x0b" + message + b"\x1c\r" for message in messages)


def test_messages_are_reassembled_from_any_chunks() -> None:
    data, chance = mllp_frames(ONE, TWO, ONE), random.Random(3)
    for _ in range(200):
        mllp, received, at = session(), [], 0
        while at < len(data):
            size = chance.choice([1, 2, 7, 40, 400])
            received += mllp.receive(data[at : at + size], 0)
            at += size
        assert received == [ONE, TWO, ONE]
        assert mllp.deadline_ns() is None
        assert mllp.buffered_bytes == 0


@pytest.mark.parametrize("between", [b"", b"\r\n", b"\n", b"\x00", b"  ", b"\x1c\r"])
def test_padding_between_messages_is_ignored(between: bytes) -> None:
    mllp = session()
    assert mllp.receive(mllp_frames(ONE) + between + mllp_frames(TWO), 0) == [ONE, TWO]
    assert mllp.noise_bytes == 0


def test_noise_is_dropped_and_counted() -> None:
    mllp = session()
    assert mllp.receive(b"hello" + mllp_frames(ONE) + b"??" + mllp_frames(TWO), 0) == [ONE, TWO]
    assert mllp.noise_bytes == 7


@reaches("drivers.hl7.wire.mllp.NOISE_BYTES_MAX")
def test_non_mllp_peer_is_detected() -> None:
    mllp, page = session(), b"<html>"
    for _ in range(NOISE_BYTES_MAX // len(page)):
        assert mllp.receive(page, 0) == []
    with pytest.raises(RemoteProtocolError, match="expected MLLP"):
        mllp.receive(page, 0)


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (ONE, "unframed HL7 message"),
        (b"\r\n\xef\xbb\xbf" + ONE, "unframed HL7 message"),
        (mllp_frames(TWO) + ONE + mllp_frames(TWO), "unframed HL7 message"),
        (
            b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
            "a TLS handshake, expected an unencrypted connection",
        ),
    ],
)
def test_unframed_or_tls_peer_is_rejected_immediately(data: bytes, expected: str) -> None:
    with pytest.raises(RemoteProtocolError, match=expected):
        session().receive(data, 0)


def test_end_marker_without_cr_is_accepted_after_timeout() -> None:
    mllp = session()
    assert mllp.receive(b"\x0b" + ONE + b"\x1c", 5) == []
    assert mllp.deadline_ns() == 5 + LAST_BYTE_NS
    assert mllp.on_deadline(5 + LAST_BYTE_NS) == [ONE]
    assert mllp.receive(b"\r" + mllp_frames(TWO), 9) == [TWO]


def test_end_marker_split_across_reads() -> None:
    mllp = session()
    assert mllp.receive(b"\x0b" + ONE + b"\x1c", 5) == []
    assert mllp.receive(b"\r", 6) == [ONE]
    assert mllp.deadline_ns() is None


def test_control_character_in_text_does_not_end_frame() -> None:
    strange = ONE.replace(b"4711", b"47\x1c11")
    assert session().receive(mllp_frames(strange, TWO), 0) == [strange, TWO]


def test_new_start_marker_discards_unfinished_message() -> None:
    mllp = session()
    assert mllp.receive(b"\x0b" + ONE[:30] + mllp_frames(TWO), 0) == [TWO]
    assert mllp.unfinished == 1


@reaches("drivers.hl7.config.Hl7Source.message_max")
def test_endless_frame_is_rejected_at_the_limit() -> None:
    mllp = session(size_max=1000)
    with pytest.raises(RemoteProtocolError, match="more than 1000 bytes"):
        mllp.receive(b"\x0b" + b"x" * 1001, 0)


def test_stalled_message_times_out_after_a_minute() -> None:
    mllp = session()
    mllp.receive(mllp_frames(ONE) + b"\x0b" + TWO[:9], 5)
    mllp.receive(TWO[9:20], 7)
    assert mllp.deadline_ns() == 7 + STALL_NS
    mllp.is_reading = False  # reading is paused, so the sender is not at fault
    assert mllp.on_deadline(7 + STALL_NS) == []
    assert mllp.deadline_ns() == 7 + 2 * STALL_NS
    mllp.is_reading = True
    with pytest.raises(RemoteProtocolError, match="incomplete message that stalled"):
        mllp.on_deadline(7 + 2 * STALL_NS)
    mllp = session()
    mllp.receive(mllp_frames(ONE), 5)
    assert mllp.deadline_ns() is None


def test_long_message_in_small_chunks_takes_linear_time() -> None:
    mllp = session(size_max=20_000_000)
    chunk = b"x" * 1000
    mllp.receive(b"\x0b", 0)
    for _ in range(10_000):
        assert mllp.receive(chunk, 0) == []
    (message,) = mllp.receive(b"\x1c\r", 0)
    assert len(message) == 10_000_000


def test_sent_messages_are_parsed_by_the_peer() -> None:
    mllp = session()
    mllp.send(ONE)
    mllp.send(TWO)
    assert session().receive(b"".join(mllp.to_send(0)), 0) == [ONE, TWO]
    assert mllp.to_send(0) == []
