"""Frames of MLLP as senders really make them, and what is refused."""

from __future__ import annotations

import random

import pytest

from drivers.hl7.wire.mllp import LAST_BYTE_NS, NOISE_BYTES_MAX, STALL_NS, MllpSession
from gateway.core.errors import RemoteProtocolError
from tests.declared_limits import reaches

ONE = b"MSH|^~\\&|A|B|C|D|20260101||ADT^A01|1|P|2.5\rPID|||4711\r"
TWO = ONE.replace(b"|1|P", b"|2|P")


def session(size_max: int = 10_000) -> MllpSession:
    return MllpSession(size_max=size_max)


def framed(*messages: bytes) -> bytes:
    return b"".join(b"\x0b" + message + b"\x1c\r" for message in messages)


def test_messages_come_whole_however_they_are_cut() -> None:
    data, chance = framed(ONE, TWO, ONE), random.Random(3)
    for _ in range(200):
        one, found, at = session(), [], 0
        while at < len(data):
            size = chance.choice([1, 2, 7, 40, 400])
            found += one.receive(data[at : at + size], 0)
            at += size
        assert found == [ONE, TWO, ONE]
        assert one.deadline_ns() is None
        assert one.held_bytes == 0


@pytest.mark.parametrize("between", [b"", b"\r\n", b"\n", b"\x00", b"  ", b"\x1c\r"])
def test_what_stands_between_messages_says_nothing(between: bytes) -> None:
    one = session()
    assert one.receive(framed(ONE) + between + framed(TWO), 0) == [ONE, TWO]
    assert one.noise_bytes == 0


def test_noise_is_left_out_and_counted() -> None:
    one = session()
    assert one.receive(b"hello" + framed(ONE) + b"??" + framed(TWO), 0) == [ONE, TWO]
    assert one.noise_bytes == 7


@reaches("drivers.hl7.wire.mllp.NOISE_BYTES_MAX")
def test_who_speaks_no_mllp_is_told_from_who_does() -> None:
    one, page = session(), b"<html>"
    for _ in range(NOISE_BYTES_MAX // len(page)):
        assert one.receive(page, 0) == []
    with pytest.raises(RemoteProtocolError, match="expected MLLP"):
        one.receive(page, 0)


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (ONE, "HL7 message without its frame"),
        (b"\r\n\xef\xbb\xbf" + ONE, "HL7 message without its frame"),
        (framed(TWO) + ONE + framed(TWO), "HL7 message without its frame"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", "TLS, expected a plain connection"),
    ],
)
def test_who_would_never_be_answered_is_told_why_at_once(data: bytes, said: str) -> None:
    with pytest.raises(RemoteProtocolError, match=said):
        session().receive(data, 0)


def test_an_end_without_its_last_byte_counts_after_a_while() -> None:
    one = session()
    assert one.receive(b"\x0b" + ONE + b"\x1c", 5) == []
    assert one.deadline_ns() == 5 + LAST_BYTE_NS
    assert one.on_deadline(5 + LAST_BYTE_NS) == [ONE]
    assert one.receive(b"\r" + framed(TWO), 9) == [TWO]


def test_an_end_that_is_torn_from_its_last_byte() -> None:
    one = session()
    assert one.receive(b"\x0b" + ONE + b"\x1c", 5) == []
    assert one.receive(b"\r", 6) == [ONE]
    assert one.deadline_ns() is None


def test_a_control_character_in_a_text_ends_nothing() -> None:
    strange = ONE.replace(b"4711", b"47\x1c11")
    assert session().receive(framed(strange, TWO), 0) == [strange, TWO]


def test_a_message_that_begins_anew_replaces_the_one_that_never_ended() -> None:
    one = session()
    assert one.receive(b"\x0b" + ONE[:30] + framed(TWO), 0) == [TWO]
    assert one.unfinished == 1


@reaches("drivers.hl7.config.Hl7Source.message_max")
def test_a_frame_that_never_ends_is_refused_at_the_limit() -> None:
    one = session(size_max=1000)
    with pytest.raises(RemoteProtocolError, match="more than 1000 bytes"):
        one.receive(b"\x0b" + b"x" * 1001, 0)


def test_a_message_that_stops_in_the_middle_is_given_up_after_a_minute() -> None:
    one = session()
    one.receive(framed(ONE) + b"\x0b" + TWO[:9], 5)
    one.receive(TWO[9:20], 7)
    assert one.deadline_ns() == 7 + STALL_NS
    one.is_read = False  # it would go on
    assert one.on_deadline(7 + STALL_NS) == []
    assert one.deadline_ns() == 7 + 2 * STALL_NS
    one.is_read = True
    with pytest.raises(RemoteProtocolError, match="stopped in the middle"):
        one.on_deadline(7 + 2 * STALL_NS)
    one = session()
    one.receive(framed(ONE), 5)
    assert one.deadline_ns() is None


def test_a_long_message_in_small_pieces_costs_no_more_than_its_length() -> None:
    one = session(size_max=20_000_000)
    piece = b"x" * 1000
    one.receive(b"\x0b", 0)
    for _ in range(10_000):
        assert one.receive(piece, 0) == []
    (message,) = one.receive(b"\x1c\r", 0)
    assert len(message) == 10_000_000


def test_what_is_sent_is_read_by_the_other_end() -> None:
    one = session()
    one.send(ONE)
    one.send(TWO)
    assert session().receive(b"".join(one.to_send(0)), 0) == [ONE, TWO]
    assert one.to_send(0) == []
