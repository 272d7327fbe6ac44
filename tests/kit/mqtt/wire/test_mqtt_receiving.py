"""Subscribing and receiving with a `ClientSession`."""

from __future__ import annotations

import msgspec
import pytest

from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.kit.mqtt.wire.events import (
    Message,
    Subscribed,
    Unsubscribed,
)
from gateway.kit.mqtt.wire.packets import (
    Auth,
    Disconnect,
    Packet,
    Publish,
    Suback,
    Subscribe,
    Subscription,
    Unsuback,
    Unsubscribe,
)
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.terms import PacketType, Version
from tests.kit.mqtt.wire.script import Script, ack
from tests.kit.mqtt.wire.session_rig import BOTH, PUBCOMP, PUBREC, PUBREL


@BOTH
@pytest.mark.parametrize(("qos", "answer"), [(1, PacketType.PUBACK), (2, PUBREC)])
def test_manual_acknowledgements_are_sent_in_order_of_arrival(
    version: Version, qos: int, answer: PacketType
) -> None:
    """MQTT 5.0 §4.6 and 3.1.1 §4.6: PUBACK and PUBREC in the order of arrival."""
    script = Script(version)
    script.connect()
    events = script.receive(
        *(Publish(topic="cmd", payload=b"%d" % i, qos=qos, packet_id=i) for i in (3, 1, 2))
    )
    messages = [event for event in events if isinstance(event, Message)]
    assert [message.payload for message in messages] == [b"3", b"1", b"2"]
    assert script.out() == []
    assert script.session.acknowledge(messages[2])
    assert script.session.acknowledge(messages[1])
    assert script.out() == []
    assert script.session.acknowledge(messages[0])
    assert script.out() == [ack(3, answer), ack(1, answer), ack(2, answer)]
    assert script.session.acknowledge(messages[0]) is False


def test_message_can_be_rejected_in_5_0_but_is_acknowledged_in_3_1_1() -> None:
    for version in Version:
        script = Script(version)
        script.connect()
        (message,) = script.receive(Publish(topic="cmd", payload=b"", qos=1, packet_id=1))
        assert isinstance(message, Message)
        assert script.session.acknowledge(message, ReasonCode.NOT_AUTHORIZED)
        assert script.out() == [ack(1, reason=0x87 if version is Version.V5 else 0)]


def test_acknowledging_a_pending_message_twice_is_an_error() -> None:
    script = Script()
    script.connect()
    _, second = script.receive(*(Publish(topic="c", payload=b"", qos=1, packet_id=i) for i in (1, 2)))
    assert isinstance(second, Message)
    assert script.session.acknowledge(second)
    with pytest.raises(LocalProtocolError, match="second"):
        script.session.acknowledge(second)


@BOTH
def test_qos_2_is_delivered_exactly_once(version: Version) -> None:
    """MQTT 5.0 §4.3.3: duplicates are detected by packet identifier until PUBREL."""
    script = Script(version)
    script.connect()
    publish = Publish(topic="c", payload=b"x", qos=2, packet_id=5)
    duplicate = msgspec.structs.replace(publish, dup=True)
    (message,) = script.receive(publish)
    assert script.receive(duplicate) == []
    assert script.out() == []
    assert isinstance(message, Message)
    script.session.acknowledge(message)
    assert script.out() == [ack(5, PUBREC)]
    assert script.receive(duplicate) == []
    assert script.out() == [ack(5, PUBREC)]
    assert script.receive(ack(5, PUBREL)) == []
    assert script.out() == [ack(5, PUBCOMP)]
    assert len(script.receive(publish)) == 1


def test_rejected_qos_2_message_frees_its_identifier() -> None:
    script = Script(receive_maximum=1, receive_overrun_max=0)
    script.connect()
    for _ in range(3):
        (message,) = script.receive(Publish(topic="c", payload=b"x", qos=2, packet_id=5))
        assert isinstance(message, Message)
        script.session.acknowledge(message, ReasonCode.QUOTA_EXCEEDED)
        assert script.out() == [ack(5, PUBREC, 0x97)]


@pytest.mark.parametrize(
    ("packets", "what"),
    [
        ([Publish(topic="c", payload=b"", qos=1, packet_id=1)] * 2, "packet identifier 1 again"),
        (
            [Publish(topic="c", payload=b"", qos=1 + i % 2, packet_id=i) for i in (1, 2, 3)],
            "Receive Maximum 2",
        ),
        ([Publish(topic="c", payload=b"", qos=2, packet_id=1), ack(1, PUBREL)], "before our PUBREC"),
        ([Publish(topic="", payload=b"", properties=Properties(topic_alias=1))], "3.3.2.3.4"),
        ([Publish(topic="a", payload=b"", properties=Properties(topic_alias=3))], "Topic Alias Maximum 2"),
        ([Auth(reason=0x18)], "AUTH"),
    ],
)
def test_server_that_exceeds_the_client_limits_is_disconnected(packets: list[Packet], what: str) -> None:
    script = Script(receive_maximum=2, receive_overrun_max=0, topic_alias_maximum=2)
    script.connect()
    with pytest.raises(RemoteProtocolError, match=what):
        script.receive(*packets)
    (disconnect,) = script.out()
    assert isinstance(disconnect, Disconnect)
    assert disconnect.reason >= 0x80


def test_receive_maximum_counts_until_pubcomp() -> None:
    script = Script(receive_maximum=1, receive_overrun_max=0)
    script.connect()
    for packet_id in (1, 2, 3):
        (message,) = script.receive(Publish(topic="c", payload=b"", qos=2, packet_id=packet_id))
        assert isinstance(message, Message)
        script.session.acknowledge(message)
        script.receive(ack(packet_id, PUBREL))
    script.receive(Publish(topic="c", payload=b"", qos=1, packet_id=4))
    with pytest.raises(RemoteProtocolError, match=r"3\.3\.4"):
        script.receive(Publish(topic="c", payload=b"", qos=1, packet_id=5))


def test_messages_come_with_all_their_properties_and_aliases_resolved() -> None:
    script = Script()
    script.connect()
    properties = Properties(
        content_type="json",
        response_topic="r",
        correlation_data=b"1",
        message_expiry_interval=5,
        subscription_identifiers=(1, 2),
        user_properties=(("a", "b"),),
        topic_alias=1,
    )
    events = script.receive(
        Publish(topic="first", payload=b"1", retain=True, properties=properties),
        Publish(topic="", payload=b"2", properties=Properties(topic_alias=1)),
        Publish(topic="second", payload=b"3", properties=Properties(topic_alias=1)),
        Publish(topic="", payload=b"4", properties=Properties(topic_alias=1)),
    )
    assert [(e.topic, e.payload) for e in events if isinstance(e, Message)] == [
        ("first", b"1"),
        ("first", b"2"),
        ("second", b"3"),
        ("second", b"4"),
    ]
    first = events[0]
    assert isinstance(first, Message)
    assert (first.properties, first.retain, first.qos) == (properties, True, 0)
    assert script.session.acknowledge(first)
    script.lose()
    script.connect(session_present=True)
    with pytest.raises(RemoteProtocolError, match="without a topic"):
        script.receive(Publish(topic="", payload=b"", properties=Properties(topic_alias=1)))


def test_receive_maximum_overrun_is_tolerated_up_to_a_limit() -> None:
    script = Script(receive_maximum=2, receive_overrun_max=3)
    script.connect()
    messages = [Publish(topic="c", payload=b"", qos=1, packet_id=i) for i in range(1, 7)]
    assert len(script.receive(*messages[:5])) == 5
    with pytest.raises(RemoteProtocolError, match="found 6 unacknowledged QoS 1 and 2 messages"):
        script.receive(messages[5])


# Subscribing


@BOTH
def test_subscribe_and_unsubscribe(version: Version) -> None:
    script = Script(version)
    script.connect()
    filters = [Subscription(filter="a/#", qos=2), Subscription(filter="$share/g/b", qos=1)]
    first = script.session.subscribe(filters, 0)
    second = script.session.unsubscribe(["a/#", "x"], 0)
    assert script.out() == [
        Subscribe(packet_id=first, subscriptions=tuple(filters)),
        Unsubscribe(packet_id=second, filters=("a/#", "x")),
    ]
    reasons = (0, 0x11) if version is Version.V5 else ()
    assert script.receive(
        Unsuback(packet_id=second, reasons=reasons), Suback(packet_id=first, reasons=(1, 0x80))
    ) == [
        Unsubscribed(request=second, results=reasons or (0, 0)),
        Subscribed(request=first, results=(1, 0x80)),
    ]


def test_unsupported_subscriptions_are_not_sent() -> None:
    """MQTT 5.0 §3.2.2.3.11 to §3.2.2.3.13."""
    script = Script()
    script.connect(
        Properties(
            wildcard_subscription_available=0,
            shared_subscription_available=0,
            subscription_identifier_available=0,
        )
    )
    subscriptions = [Subscription(filter=name) for name in ("a/#", "plain", "$share/g/b")]
    request = script.session.subscribe(subscriptions, 0, subscription_identifier=4)
    assert script.out() == [Subscribe(packet_id=request, subscriptions=(Subscription(filter="plain"),))]
    assert script.receive(Suback(packet_id=request, reasons=(0,))) == [
        Subscribed(request=request, results=(0xA2, 0, 0x9E))
    ]
    request = script.session.subscribe([Subscription(filter="+")], 0)
    assert script.session.on_deadline(0) == [Subscribed(request=request, results=(0xA2,))]
    assert script.out() == []


def test_subscription_identifiers_and_user_properties_are_sent() -> None:
    script = Script()
    script.connect()
    script.session.subscribe(
        [Subscription(filter="a")], 0, subscription_identifier=9, user_properties=(("k", "v"),)
    )
    (packet,) = script.out()
    assert isinstance(packet, Subscribe)
    assert packet.properties == Properties(subscription_identifiers=(9,), user_properties=(("k", "v"),))


def test_response_must_match_its_request() -> None:
    for response in (Suback(packet_id=1, reasons=(0, 0)), Unsuback(packet_id=1, reasons=(0,))):
        script = Script()
        script.connect()
        script.session.subscribe([Subscription(filter="a")], 0)
        with pytest.raises(RemoteProtocolError, match=r"reason codes|packet identifier"):
            script.receive(response)


def test_requests_are_bounded_and_checked() -> None:
    script = Script()
    script.connect(Properties(maximum_packet_size=30))
    for bad in ([Subscription(filter="a#")], [], [Subscription(filter="x" * 30)]):
        with pytest.raises(LocalProtocolError):
            script.session.subscribe(bad, 0)
    with pytest.raises(LocalProtocolError, match="fewer filters"):
        script.session.unsubscribe(["x" * 30], 0)
    for _ in range(64):
        script.session.subscribe([Subscription(filter="a")], 0)
    with pytest.raises(LocalProtocolError, match="64"):
        script.session.unsubscribe(["a"], 0)
