"""Records that the broker rejects are skipped, counted and logged once, and never block the uplink."""

from __future__ import annotations

import json
import logging

import pytest

from gateway.aio.transport.close_cause import CloseCause
from gateway.uplink.mqtt.uplink import REPLIES_MAX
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

NOT_AUTHORIZED = bytes.fromhex("20 03 00 87 00")


def test_rejected_record_is_completed_and_counted(caplog: pytest.LogCaptureFixture) -> None:
    async def body() -> None:
        outbox = FakeOutbox(4)
        uplink = uplink_with(outbox)
        sent = identifiers(connect(uplink))
        assert len(sent) == 4
        receive(uplink, puback(sent[0]) + puback(sent[1], 0x87) + puback(sent[2], 0x87) + puback(sent[3]))
        assert sorted(outbox.acknowledged) == [1, 2, 3, 4]
        assert uplink.counters.quarantined == 2

    with caplog.at_level(logging.ERROR):
        run(body())
    assert [record.message for record in caplog.records].count(
        "broker permanently rejected a record, skipping it; similar records are only counted"
    ) == 1


def test_record_of_several_messages_completes_when_all_are_acknowledged() -> None:
    async def body() -> None:
        outbox = FakeOutbox(1)
        uplink = uplink_with(outbox, parts=3)
        sent = identifiers(connect(uplink))
        receive(uplink, puback(sent[0]) + puback(sent[1], 0x97))
        assert outbox.acknowledged == []
        receive(uplink, puback(sent[2]))
        assert outbox.acknowledged == [1]
        assert uplink.counters.quarantined == 1

    run(body())


def test_a_payload_above_the_brokers_maximum_is_not_sent() -> None:
    async def body() -> None:
        outbox = FakeOutbox(2)
        uplink = uplink_with(outbox, payload=b"x" * 80)
        assert identifiers(connect(uplink, SMALL)) == []
        assert outbox.acknowledged == [1, 2]
        assert uplink.counters.quarantined == 2

    run(body())


def test_rejected_connection_is_logged_once_until_the_reason_changes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def body() -> None:
        uplink = uplink_with(FakeOutbox(1))
        for _ in range(3):
            connect(uplink, NOT_AUTHORIZED)
            uplink.link_down("broker rejected the connection")
            uplink.session.lost(now_ns())
        assert "not authorized" in uplink.rejection_reason.lower()
        connect(uplink, bytes.fromhex("20 03 00 88 00"))  # server unavailable
        uplink.link_down("broker rejected the connection")
        uplink.session.lost(now_ns())
        connect(uplink)
        assert uplink.rejection_reason == ""
        assert uplink.is_connected

    with caplog.at_level(logging.INFO):
        run(body())
    messages = [record.message.split(";")[0] for record in caplog.records]
    assert messages == [
        "broker rejected the connection",
        "broker rejected the connection",
        "broker now accepts the connection",
    ]


def test_port_that_always_closes_before_connack_gets_tls_advice() -> None:
    async def body() -> None:
        uplink = uplink_with(FakeOutbox(1))
        for _ in range(2):
            assert uplink.rejection_reason == "", "once may be chance"
            uplink.link_up()
            uplink.endpoint.close_cause = CloseCause.PEER_RESET
            uplink.link_down("connection reset by peer")
            uplink.session.lost(now_ns())
        assert "the port requires TLS (mqtts://)" in uplink.rejection_reason
        connect(uplink)
        assert uplink.rejection_reason == ""

    run(body())


def test_qos_0_records_lost_with_the_connection_are_resent_once() -> None:
    async def body() -> None:
        outbox = FakeOutbox(2)
        uplink = uplink_with(outbox, qos=0, parts=2)
        connect(uplink)
        uplink.link_down("cut")
        uplink.link_events(uplink.session.lost(now_ns()))
        assert outbox.sent_again == [1, 2]
        assert uplink.counters.sent_again == 2
        assert outbox.acknowledged == []

    run(body())


def test_reply_queue_is_bounded_while_disconnected() -> None:
    async def body() -> None:
        uplink = uplink_with(FakeOutbox(0))
        for number in range(REPLIES_MAX + 5):
            uplink.reply(b"t", b"%d" % number, qos=1)
        assert uplink.counters.replies_dropped == 5
        assert len(identifiers(connect(uplink))) > 0

    run(body())


def test_shutdown_sends_the_status_or_requests_the_will_if_the_window_is_full() -> None:
    async def body() -> None:
        roomy = uplink_with(FakeOutbox(0))
        connect(roomy)
        roomy.link_closing()
        *_, status, goodbye = packets(b"".join(roomy.session.to_send(now_ns())))
        assert status[0] == 0x33  # PUBLISH, QoS 1, RETAIN
        assert json.loads(status[status.index(b"{") :])["state"] == "offline"
        assert goodbye[:1] == b"\xe0"
        full = uplink_with(FakeOutbox(5))
        connect(full, bytes.fromhex("20 06 00 00 03 21 00 02"))  # Receive Maximum 2
        full.link_closing()
        (goodbye,) = packets(b"".join(full.session.to_send(now_ns())))
        assert goodbye == bytes.fromhex(
            "e0 02 04 00"
        )  # Disconnect with Will Message, MQTT 5.0 section 3.14.2.1

    run(body())
