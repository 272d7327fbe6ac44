"""Neither a part of a message nor a receiver's rejection is dropped silently."""

from __future__ import annotations

import asyncio

import pytest

from drivers.hl7.frames import inspect
from drivers.hl7.wire.batches import split_chunks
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


@pytest.mark.parametrize("response", [b"<html>Please log in", b"\x0berror\x1c\r"])
def test_an_unreadable_response_is_not_silence(response: bytes) -> None:
    with pytest.raises(LinkError, match="not an acknowledgement"):
        send(response, message(1, accept="ER", application="ER"))
