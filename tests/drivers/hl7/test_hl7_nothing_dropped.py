"""Neither a part of a message nor a receiver's rejection is dropped silently."""

from __future__ import annotations

import asyncio

import pytest

from drivers.hl7.frames import inspect
from drivers.hl7.validation import validate
from drivers.hl7.wire.batches import split, split_chunks
from drivers.hl7.wire.mllp import MllpSession, frame_message
from gateway.core.errors import LinkError
from tests.drivers.hl7.http_rig import ack, running_source
from tests.drivers.hl7.receivers import destination, message, outgoing, receiving

RESULT = b"OBX|2|NM|K||7.1\r"
CUT = [message(1) + b"OBX|1|TX|||a\x1c\r" + RESULT, message(1) + b"FTS|1\r" + RESULT, RESULT + message(1)]
FRAMED = b"\xef\xbb\xbfFHS|^~\\&\rBHS|^~\\&\r\x0b%b\x1c\r\n\x0b%b\x1c\rBTS|2\rFTS\r\x1a" % (
    message(1),
    message(2),
)


@pytest.mark.parametrize("data", CUT, ids=range(3))
def test_a_message_that_would_lose_segments_is_rejected(data: bytes) -> None:
    async def work() -> None:
        async with running_source() as source:
            response = await source.post(data + message(2))
            assert b"MSA|AE|C1" in response.body
            assert source.taken == [message(2)]

    asyncio.run(work())
    with pytest.raises(ValueError, match="a segment outside the messages"):
        list(split_chunks([data + message(2)]))


def test_framing_and_batch_segments_are_not_content() -> None:
    inspected = inspect(FRAMED, accepts_queries=False, character_set=None)
    assert [item.message for item in inspected] == [message(1), message(2)]
    assert list(split_chunks([b"08:00 received\n", FRAMED])) == [message(1), message(2)]


TEXTS = [b"MSH-2: LOST", b"MSH (alpha)", b"FHS 140 bpm", b"BHS: group A", b"BHS(+/-)", b"BTS guideline"]


def messages_of(data: bytes) -> list[bytes]:
    """Split as a frame, a whole file and a streamed file, which must agree."""
    inspected = [item.message for item in inspect(data, accepts_queries=False, character_set=None)]
    assert inspected == split(data) == list(split_chunks([data[:70], data[70:]]))
    return inspected


@pytest.mark.parametrize("line_break", [b"\n", b"\r", b"\r\n", b"\x0b"])
def test_report_lines_are_not_headers_or_trailers(line_break: bytes) -> None:
    for text in [*TEXTS, b"MSH", b"BHS", b"BTS", b"BTS|RE", b"BHS:(+):group A", b"FHS->(+)-"]:
        for rest in (b"||||||F\r", b"||||||F\r" + RESULT, b"\r"):
            report = message(1) + b"OBX|1|TX|||Result:" + line_break + text + rest
            assert messages_of(report) == [report]
            assert messages_of(report + message(2)) == [report, message(2)]
            assert MllpSession(size_max=1000).receive(frame_message(report), 0) == [report]


@pytest.mark.parametrize("text", TEXTS)
def test_validation_reports_a_line_of_text(text: bytes) -> None:
    verdict = validate(message(1) + b"OBX|1|TX|||Result:\r" + text + b"\r" + RESULT)
    (finding,) = (finding for finding in verdict.findings if finding.line > 2)
    assert "for a line break" in finding.expected


def test_real_boundaries_are_still_found() -> None:
    first, other = message(1), message(2).replace(b"|", b"#").replace(b"^", b"*")
    assert messages_of(first + other) == [first, other]
    assert messages_of(b"BHS#^~\\&\r" + first + b"BTS#1\r") == [first]
    for trailer in (b"BTS", b"BTS\rFTS\r", b"BTS|\r"):
        assert messages_of(b"BHS|^~\\&\r" + first + trailer) == [first]
    assert messages_of(first[:-1] + b"\nBTS|1\n") == [first[:-1] + b"\n"]
    for before in (first, first + b"\n", first[:-1] + b"\n"):
        broken = message(2).replace(b"^~\\&", b"")
        assert split(before + broken) == [before, broken]
        assert MllpSession(size_max=1000).receive(b"\x0b" + before + frame_message(broken), 0) == [broken]


def send(response: bytes, data: bytes, **keys: object) -> str | None:
    async def behave(caller, _message) -> None:
        caller.writer.write(response)
        caller.writer.close()

    async def work() -> str | None:
        async with receiving(behave) as receiver, destination(receiver.port, **keys) as sender:
            return await sender.send(outgoing(data))

    return asyncio.run(work())


@pytest.mark.parametrize("mode", ["auto", "commit"])
def test_a_rejection_that_arrives_with_the_commit_acknowledgement(mode: str, caplog) -> None:
    both = b"".join(b"\x0b%b\x1c\r" % ack(message(1), code) for code in ("CA", "AE"))
    rejection = send(both, message(1), ack_mode=mode)
    assert rejection == (None if mode == "commit" else "the receiver responded with AE")
    assert ("ignoring a rejection" in caplog.text) == (mode == "commit")


@pytest.mark.slow
@pytest.mark.parametrize(
    "response",
    [
        b"<html>Please log in",
        b"\x0berror\x1c\r",
        b"\x0b\x15\x1c\r",
        b"\x15",
        b"NOT OK",
        b'{"accepted": []}',
        b"!ok",
        b"\x0bMSH|^~\\&|||||||NAK|1\x1c\r",
        b"\x0bMSA|AE|C1\x1c\r",
    ],
)
def test_an_unreadable_response_is_not_silence(response: bytes) -> None:
    with pytest.raises(LinkError, match="not an acknowledgement"):
        send(response, message(1, accept="ER", application="ER"))


@pytest.mark.parametrize(
    "response", [frame_message(b"\x06"), b"\x06", b"OK\r\n", frame_message(b"MSA|AA|C1")]
)
def test_a_receipt_counts_only_if_no_acknowledgement_is_due(response: bytes) -> None:
    assert send(response, message(1, accept="NE", application="NE")) is None
    with pytest.raises(LinkError, match="before the acknowledgement"):
        send(response, message(1))


def test_white_space_before_an_acknowledgement() -> None:
    assert send(frame_message(b"\r\n " + ack(message(1))), message(1)) is None
