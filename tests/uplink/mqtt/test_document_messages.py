"""Documents as MQTT messages: each gets a result, and the uplink never resends one itself."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from gateway.aio.transport.close_cause import CloseCause
from gateway.core.errors import LinkError
from gateway.uplink.mqtt.hangups import REJECTED_AFTER
from gateway.uplink.mqtt.uplink import MqttUplink
from tests.support.virtual_time import now_ns, run
from tests.uplink.mqtt.rejection_rig import (
    SMALL,
    FakeOutbox,
    connect,
    identifiers,
    packets,
    puback,
    receive,
    uplink_with,
)

TOPIC = b"lab/K"


async def start_publishing(uplink: MqttUplink, payload: bytes = b"4.1") -> asyncio.Task[str | None]:
    """Start publishing a document, and send as much as the connection allows."""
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


def test_document_is_delivered_when_the_broker_acknowledges_it() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await start_publishing(uplink)
        (number,) = sent(uplink)
        assert not task.done()
        receive(uplink, puback(number))
        assert await task is None

    with_uplink(body)


def test_rejection_by_the_broker_is_permanent() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await start_publishing(uplink)
        receive(uplink, puback(sent(uplink)[0], 0x87))
        assert "not authorized" in str(await task).lower()

    with_uplink(body)


def test_reason_string_is_omitted_because_it_may_quote_the_topic() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await start_publishing(uplink)
        reason = b"\x1f\x00\x05lab/K"  # Reason String
        receive(uplink, b"\x40\x0c" + sent(uplink)[0].to_bytes(2, "big") + b"\x87\x08" + reason)
        assert str(await task).lower() == "not authorized (0x87)"

    with_uplink(body)


def test_document_too_large_for_the_broker_is_rejected() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await start_publishing(uplink, bytes(100))
        receive(uplink, b"\xd0\x00")  # any packet, to trigger event processing
        assert "payload too large" in str(await task)

    with_uplink(body, connack=SMALL)


def test_publishing_while_disconnected_raises_link_error() -> None:
    async def main() -> None:
        with pytest.raises(LinkError, match="not connected"):
            await uplink_with(FakeOutbox(0)).publish_document(TOPIC, b"")

    run(main())


def test_lost_connection_fails_the_document_and_does_not_resend_it() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        task = await start_publishing(uplink)
        assert len(sent(uplink)) == 1
        uplink.link_down("cut")
        uplink.session.lost(now_ns())
        with pytest.raises(LinkError, match="cut"):
            await task
        assert identifiers(connect(uplink), TOPIC) == []

    with_uplink(body)


def test_document_that_always_makes_the_broker_disconnect_is_rejected() -> None:
    async def body(uplink: MqttUplink, _outbox: FakeOutbox) -> None:
        for number in range(1, REJECTED_AFTER + 1):
            task = await start_publishing(uplink)
            assert len(sent(uplink)) == 1
            uplink.endpoint.close_cause = CloseCause.PEER_CLOSED
            uplink.link_down("closed by peer")
            uplink.session.lost(now_ns())
            if number < REJECTED_AFTER:
                with pytest.raises(LinkError):
                    await task
                connect(uplink)
        assert "closes the connection each time" in str(await task)

    with_uplink(body)


def test_acknowledgement_of_a_cancelled_document_is_ignored() -> None:
    async def body(uplink: MqttUplink, outbox: FakeOutbox) -> None:
        task = await start_publishing(uplink)
        (number,) = sent(uplink)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        receive(uplink, puback(number))
        outbox.waiting.append(1)  # values are still published
        uplink.wake()
        uplink._send()
        assert len(identifiers(packets(b"".join(uplink.session.to_send(now_ns()))))) == 1

    with_uplink(body)
