"""Documents as messages: each has an answer, and is never with two senders at once."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from gateway.core.errors import LinkError
from gateway.uplink.mqtt.hangups import REFUSED_AFTER
from gateway.uplink.mqtt.uplink import MqttUplink
from tests.uplink.mqtt.refusal_rig import (
    SMALL,
    FakeOutbox,
    connect,
    identifiers,
    packets,
    puback,
    receive,
    uplink_with,
)
from tests.virtual_time import now_ns, run

TOPIC = b"lab/K"


async def begun(uplink: MqttUplink, payload: bytes = b"4.1") -> asyncio.Task[str | None]:
    """A document that is handed over, as far as the link lets it."""
    task = asyncio.create_task(uplink.publish_document(TOPIC, payload))
    await asyncio.sleep(0)
    uplink._send()
    return task


def sent(uplink: MqttUplink) -> list[int]:
    return identifiers(packets(b"".join(uplink.session.to_send(now_ns()))), TOPIC)


def with_uplink(
    body: Callable[[MqttUplink, FakeOutbox], Awaitable[None]], *, connack: bytes | None = None
) -> None:
    async def main() -> None:
        outbox = FakeOutbox(0)
        uplink = uplink_with(outbox)
        connect(uplink, connack) if connack else connect(uplink)
        await body(uplink, outbox)

    run(main())


def test_a_document_has_arrived_when_the_broker_says_so() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await begun(uplink)
        (number,) = sent(uplink)
        assert not task.done()
        receive(uplink, puback(number))
        assert await task is None

    with_uplink(body)


def test_what_the_broker_refuses_is_refused_for_good() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await begun(uplink)
        receive(uplink, puback(sent(uplink)[0], 0x87))
        assert "not authorized" in str(await task).lower()

    with_uplink(body)


def test_words_of_the_broker_are_not_repeated_as_they_may_quote_the_topic() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await begun(uplink)
        why = b"\x1f\x00\x05lab/K"  # Reason String
        receive(uplink, b"\x40\x0c" + sent(uplink)[0].to_bytes(2, "big") + b"\x87\x08" + why)
        assert str(await task).lower() == "not authorized (0x87)"

    with_uplink(body)


def test_a_document_that_is_too_large_for_the_broker_is_refused() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await begun(uplink, bytes(100))
        receive(uplink, b"\xd0\x00")  # anything: events are looked at then
        assert "payload too large" in str(await task)

    with_uplink(body, connack=SMALL)


def test_without_a_broker_it_is_to_be_sent_later() -> None:
    async def main() -> None:
        with pytest.raises(LinkError, match="not connected"):
            await uplink_with(FakeOutbox(0)).publish_document(TOPIC, b"")

    run(main())


def test_a_lost_link_gives_it_back_and_the_next_one_begins_without_it() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await begun(uplink)
        assert len(sent(uplink)) == 1
        uplink.link_down("cut")
        uplink.session.lost(now_ns())
        with pytest.raises(LinkError, match="cut"):
            await task
        assert identifiers(connect(uplink), TOPIC) == []

    with_uplink(body)


def test_a_document_at_which_the_broker_hangs_up_each_time_is_refused() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        for number in range(1, REFUSED_AFTER + 1):
            task = await begun(uplink)
            assert len(sent(uplink)) == 1
            uplink.link_down("closed by peer")
            uplink.session.lost(now_ns())
            if number < REFUSED_AFTER:
                with pytest.raises(LinkError):
                    await task
                connect(uplink)
        assert "closes the connection each time" in str(await task)

    with_uplink(body)


def test_who_waits_no_longer_is_not_told() -> None:
    async def body(uplink: MqttUplink, outbox: FakeOutbox) -> None:
        task = await begun(uplink)
        (number,) = sent(uplink)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        receive(uplink, puback(number))
        outbox.waiting.append(1)  # and values go on
        uplink.wake()
        uplink._send()
        assert len(identifiers(packets(b"".join(uplink.session.to_send(now_ns()))))) == 1

    with_uplink(body)
