"""One link of a `ClientSession`: handshake, receiving, subscribing, limits, keep alive, violations."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import settings

from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.uplink.mqtt.wire.events import (
    Acknowledged,
    Connected,
    Disconnected,
    Message,
    NoResponse,
    Refused,
    RoundTrip,
    Server,
    Subscribed,
    Unsubscribed,
)
from gateway.uplink.mqtt.wire.packets import (
    Auth,
    Connack,
    Connect,
    Disconnect,
    Packet,
    Pingreq,
    Pingresp,
    Publish,
    Suback,
    Subscribe,
    Subscription,
    Unsuback,
    Unsubscribe,
    Will,
)
from gateway.uplink.mqtt.wire.properties import Properties
from gateway.uplink.mqtt.wire.reasons import ReasonCode
from gateway.uplink.mqtt.wire.session import ROUND_TRIPS_MAX, State
from gateway.uplink.mqtt.wire.terms import PacketType, Version
from tests.uplink.mqtt.wire.script import S, Script, ack

relaxed = settings(deadline=None)  # others run on the same machine
BOTH = pytest.mark.parametrize("version", Version)
PUBREC, PUBREL, PUBCOMP = PacketType.PUBREC, PacketType.PUBREL, PacketType.PUBCOMP


# Handshake


def test_connect_carries_every_setting() -> None:
    will = Will(
        topic="gw/status", payload=b"gone", qos=1, retain=True, properties=Properties(will_delay_interval=5)
    )
    script = Script(
        username="u",
        password=b"p",
        will=will,
        keep_alive_s=30,
        receive_maximum=10,
        maximum_packet_size=5000,
        topic_alias_maximum=3,
        request_response_information=True,
        request_problem_information=False,
        user_properties=(("a", "b"),),
        clean_start=True,
    )
    assert script.connect() == Connect(
        client_id="gw",
        version=Version.V5,
        clean_start=True,
        keep_alive=30,
        username="u",
        password=b"p",
        will=will,
        properties=Properties(
            session_expiry_interval=3600,
            receive_maximum=10,
            maximum_packet_size=5000,
            topic_alias_maximum=3,
            request_response_information=1,
            request_problem_information=0,
            user_properties=(("a", "b"),),
        ),
    )


def test_connect_of_3_1_1_has_no_properties() -> None:
    assert Script(Version.V311, keep_alive_s=0).connect() == Connect(
        client_id="gw", version=Version.V311, clean_start=True, keep_alive=0
    )


def test_what_connack_grants_is_in_force() -> None:
    """MQTT 5.0 §3.2.2.3: server keep alive, assigned identifier, session expiry and the rest."""
    script = Script(client_id="", keep_alive_s=60)
    script.connect(
        Properties(
            receive_maximum=5,
            maximum_qos=1,
            retain_available=0,
            maximum_packet_size=1000,
            topic_alias_maximum=2,
            server_keep_alive=7,
            session_expiry_interval=9,
            assigned_client_identifier="auto-1",
            wildcard_subscription_available=0,
            subscription_identifier_available=0,
            shared_subscription_available=0,
            response_information="resp/",
            server_reference="other",
            reason_string="hello",
            user_properties=(("x", "y"),),
        )
    )
    assert script.events == [
        Connected(
            session_present=False,
            client_id="auto-1",
            server=Server(
                receive_maximum=5,
                maximum_qos=1,
                retain_available=False,
                maximum_packet_size=1000,
                topic_alias_maximum=2,
                keep_alive_s=7,
                session_expiry_s=9,
                wildcard_subscription_available=False,
                subscription_identifier_available=False,
                shared_subscription_available=False,
                response_information="resp/",
                server_reference="other",
                reason_string="hello",
                user_properties=(("x", "y"),),
            ),
        )
    ]
    assert script.session.deadline_ns() == 7 * S
    assert script.session.quota == 5
    script.lose()
    assert script.connect().client_id == "auto-1"


@pytest.mark.parametrize(
    ("version", "code", "reason"),
    [(Version.V5, 0x86, 0x86), (Version.V5, 0x9D, 0x9D)]
    + [(Version.V311, code, reason) for code, reason in enumerate((0x84, 0x85, 0x88, 0x86, 0x87), start=1)],
)
def test_a_refusal_says_why(version: Version, code: int, reason: int) -> None:
    script = Script(version)
    script.session.connect(0)
    more = Properties(reason_string="why", server_reference="b:1") if version is Version.V5 else Properties()
    events = script.say(Connack(session_present=False, reason=code, properties=more))
    v5 = version is Version.V5
    assert events == [
        Refused(reason=reason, reason_string="why" if v5 else "", server_reference="b:1" if v5 else "")
    ]
    assert script.session.state is State.OVER
    assert script.session.receive(b"garbage", 0) == []
    assert script.session.deadline_ns() is None


def test_a_server_of_3_1_1_refuses_5_0_in_its_own_form() -> None:
    """MQTT 3.1.1 §3.1.2.2: an unacceptable level is answered with return code 1, without properties."""
    script = Script()
    script.session.connect(0)
    (event,) = script.session.receive(bytes.fromhex("20 02 00 01"), 0)
    assert isinstance(event, Refused)
    assert event.reason == ReasonCode.UNSUPPORTED_PROTOCOL_VERSION
    assert "3.1.1" in event.reason_string


@pytest.mark.parametrize(
    ("stream", "what"),
    [
        ("d0 00", "expected CONNACK"),
        ("20 03 01 00 00", "3.2.2.1.1"),  # Session Present on the first, clean link
        ("20 03 00 01 00", "3.2.2.2"),
        ("20 03 00 00 00 20 03 00 00 00", "CONNACK"),  # a second one
        ("20 03 00 00 00 f0 00", "AUTH"),  # without an Authentication Method of ours, §4.12
        ("20 03 00 00 00 82 06 00 01 00 00 01 61 00", "2.1.3|SUBSCRIBE|bytes"),
        ("20 03 00 00 00 c0 00", "PINGREQ"),
        ("20 03 00 00 00 90 04 00 05 00 00", "packet identifier 5"),
        ("20 03 00 00 00 ff ff ff ff ff 01", "2.1.4"),
        ("20 03 00 00 00 30 ff ff ff 7f", "Maximum Packet Size"),
        ("48 54 54 50", "expected CONNACK"),  # an HTTP server: "HTTP"
    ],
)
def test_a_server_that_breaks_the_protocol(stream: str, what: str) -> None:
    script = Script()
    script.session.connect(0)
    script.out()
    with pytest.raises(RemoteProtocolError, match=what):
        script.session.receive(bytes.fromhex(stream), 0)
    assert script.session.state is State.OVER
    assert script.publish("t") is False


def test_3_1_1_knows_no_disconnect_from_the_server() -> None:
    script = Script(Version.V311)
    script.connect()
    with pytest.raises(RemoteProtocolError, match="DISCONNECT"):
        script.session.receive(b"\xe0\x00", 0)
    assert script.out() == []
    script = Script(Version.V311)
    script.session.connect(0)
    with pytest.raises(RemoteProtocolError, match=r"3\.2\.2\.3"):
        script.session.receive(bytes.fromhex("20 02 00 06"), 0)


def test_the_server_is_told_what_it_broke_and_nothing_understood_is_lost() -> None:
    """MQTT 5.0 §4.13.1: DISCONNECT with the reason; the events before it come with `lost`."""
    script = Script()
    script.connect()
    assert script.publish("a")
    script.out()
    with pytest.raises(RemoteProtocolError, match="QoS 3"):
        script.session.receive(bytes.fromhex("40 02 00 01 36 00"), 0)
    assert script.out() == [Disconnect(reason=ReasonCode.MALFORMED_PACKET)]
    assert script.lose() == [Acknowledged(["a"])]


# Receiving


@BOTH
@pytest.mark.parametrize(("qos", "answer"), [(1, PacketType.PUBACK), (2, PUBREC)])
def test_messages_are_acknowledged_when_the_owner_says_so_in_their_order(
    version: Version, qos: int, answer: PacketType
) -> None:
    """MQTT 5.0 §4.6 and 3.1.1 §4.6: PUBACK and PUBREC in the order of arrival."""
    script = Script(version)
    script.connect()
    events = script.say(*(Publish(topic="cmd", payload=b"%d" % i, qos=qos, packet_id=i) for i in (3, 1, 2)))
    messages = [event for event in events if isinstance(event, Message)]
    assert [message.payload for message in messages] == [b"3", b"1", b"2"]
    assert script.out() == []
    assert script.session.acknowledge(messages[2])
    assert script.session.acknowledge(messages[1])
    assert script.out() == []
    assert script.session.acknowledge(messages[0])
    assert script.out() == [ack(3, answer), ack(1, answer), ack(2, answer)]
    assert script.session.acknowledge(messages[0]) is False


def test_a_message_can_be_refused_in_5_0_and_is_acknowledged_in_3_1_1() -> None:
    for version in Version:
        script = Script(version)
        script.connect()
        (message,) = script.say(Publish(topic="cmd", payload=b"", qos=1, packet_id=1))
        assert isinstance(message, Message)
        assert script.session.acknowledge(message, ReasonCode.NOT_AUTHORIZED)
        assert script.out() == [ack(1, reason=0x87 if version is Version.V5 else 0)]


def test_acknowledging_twice_before_its_turn_is_misuse() -> None:
    script = Script()
    script.connect()
    _, second = script.say(*(Publish(topic="c", payload=b"", qos=1, packet_id=i) for i in (1, 2)))
    assert isinstance(second, Message)
    assert script.session.acknowledge(second)
    with pytest.raises(LocalProtocolError, match="second"):
        script.session.acknowledge(second)


@BOTH
def test_qos_2_is_delivered_exactly_once(version: Version) -> None:
    """MQTT 5.0 §4.3.3: by packet identifier, until PUBREL."""
    script = Script(version)
    script.connect()
    publish = Publish(topic="c", payload=b"x", qos=2, packet_id=5)
    again = msgspec.structs.replace(publish, dup=True)
    (message,) = script.say(publish)
    assert script.say(again) == []
    assert script.out() == []
    assert isinstance(message, Message)
    script.session.acknowledge(message)
    assert script.out() == [ack(5, PUBREC)]
    assert script.say(again) == []
    assert script.out() == [ack(5, PUBREC)]
    assert script.say(ack(5, PUBREL)) == []
    assert script.out() == [ack(5, PUBCOMP)]
    assert len(script.say(publish)) == 1


def test_a_refused_qos_2_message_frees_its_identifier() -> None:
    script = Script(receive_maximum=1, receive_overrun_max=0)
    script.connect()
    for _ in range(3):
        (message,) = script.say(Publish(topic="c", payload=b"x", qos=2, packet_id=5))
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
def test_a_server_that_overruns_our_limits(packets: list[Packet], what: str) -> None:
    script = Script(receive_maximum=2, receive_overrun_max=0, topic_alias_maximum=2)
    script.connect()
    with pytest.raises(RemoteProtocolError, match=what):
        script.say(*packets)
    (disconnect,) = script.out()
    assert isinstance(disconnect, Disconnect)
    assert disconnect.reason >= 0x80


def test_receive_maximum_counts_until_pubcomp() -> None:
    script = Script(receive_maximum=1, receive_overrun_max=0)
    script.connect()
    for packet_id in (1, 2, 3):
        (message,) = script.say(Publish(topic="c", payload=b"", qos=2, packet_id=packet_id))
        assert isinstance(message, Message)
        script.session.acknowledge(message)
        script.say(ack(packet_id, PUBREL))
    script.say(Publish(topic="c", payload=b"", qos=1, packet_id=4))
    with pytest.raises(RemoteProtocolError, match=r"3\.3\.4"):
        script.say(Publish(topic="c", payload=b"", qos=1, packet_id=5))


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
    events = script.say(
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
        script.say(Publish(topic="", payload=b"", properties=Properties(topic_alias=1)))


def test_a_server_that_miscounts_our_receive_maximum_is_borne_up_to_a_limit() -> None:
    script = Script(receive_maximum=2, receive_overrun_max=3)
    script.connect()
    messages = [Publish(topic="c", payload=b"", qos=1, packet_id=i) for i in range(1, 7)]
    assert len(script.say(*messages[:5])) == 5
    with pytest.raises(RemoteProtocolError, match="found 6 messages"):
        script.say(messages[5])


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
    assert script.say(
        Unsuback(packet_id=second, reasons=reasons), Suback(packet_id=first, reasons=(1, 0x80))
    ) == [
        Unsubscribed(request=second, results=reasons or (0, 0)),
        Subscribed(request=first, results=(1, 0x80)),
    ]


def test_what_the_server_does_not_support_is_not_asked() -> None:
    """MQTT 5.0 §3.2.2.3.11 to §3.2.2.3.13."""
    script = Script()
    script.connect(
        Properties(
            wildcard_subscription_available=0,
            shared_subscription_available=0,
            subscription_identifier_available=0,
        )
    )
    wanted = [Subscription(filter=name) for name in ("a/#", "plain", "$share/g/b")]
    request = script.session.subscribe(wanted, 0, subscription_identifier=4)
    assert script.out() == [Subscribe(packet_id=request, subscriptions=(Subscription(filter="plain"),))]
    assert script.say(Suback(packet_id=request, reasons=(0,))) == [
        Subscribed(request=request, results=(0xA2, 0, 0x9E))
    ]
    request = script.session.subscribe([Subscription(filter="+")], 0)
    assert script.session.on_deadline(0) == [Subscribed(request=request, results=(0xA2,))]
    assert script.out() == []


def test_subscription_identifiers_and_user_properties_go_along() -> None:
    script = Script()
    script.connect()
    script.session.subscribe(
        [Subscription(filter="a")], 0, subscription_identifier=9, user_properties=(("k", "v"),)
    )
    (packet,) = script.out()
    assert isinstance(packet, Subscribe)
    assert packet.properties == Properties(subscription_identifiers=(9,), user_properties=(("k", "v"),))


def test_an_answer_must_fit_its_request() -> None:
    for answer in (Suback(packet_id=1, reasons=(0, 0)), Unsuback(packet_id=1, reasons=(0,))):
        script = Script()
        script.connect()
        script.session.subscribe([Subscription(filter="a")], 0)
        with pytest.raises(RemoteProtocolError, match=r"reason codes|packet identifier"):
            script.say(answer)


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


# Ends, time


def test_the_server_says_goodbye() -> None:
    script = Script()
    script.connect()
    properties = Properties(reason_string="maintenance", server_reference="b2:1883")
    assert script.say(Disconnect(reason=0x8B, properties=properties)) == [
        Disconnected(reason=0x8B, reason_string="maintenance", server_reference="b2:1883")
    ]
    assert script.session.state is State.OVER
    assert script.out() == []


@BOTH
def test_disconnect_is_the_last_packet(version: Version) -> None:
    script = Script(version)
    script.connect()
    script.publish("a", qos=0)
    script.session.disconnect()
    assert script.publish("b") is False
    assert script.out() == [Publish(topic="t", payload=b""), Disconnect()]
    assert script.drain() == [Acknowledged(["a"])]
    assert script.lose() == []


def test_disconnect_with_reason_and_session_expiry() -> None:
    script = Script()
    script.connect()
    script.session.disconnect(ReasonCode.DISCONNECT_WITH_WILL_MESSAGE, session_expiry_s=1)
    assert script.out() == [Disconnect(reason=4, properties=Properties(session_expiry_interval=1))]
    script = Script(session_expiry_s=0)
    script.connect()
    with pytest.raises(LocalProtocolError, match=r"3\.14\.2\.2\.2"):
        script.session.disconnect(session_expiry_s=1)
    old = Script(Version.V311)
    old.connect()
    with pytest.raises(LocalProtocolError, match=r"3\.1\.1"):
        old.session.disconnect(ReasonCode.DISCONNECT_WITH_WILL_MESSAGE)


def test_a_ping_goes_out_when_nothing_else_did() -> None:
    """MQTT 5.0 §3.1.2.10."""
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    assert script.session.deadline_ns() == 10 * S
    script.now_ns = 4 * S
    script.publish("a")
    script.out()
    script.now_ns = 9 * S
    script.say(ack(1))
    assert script.session.deadline_ns() == 14 * S
    assert script.session.on_deadline(13 * S) == []
    assert script.out() == []
    script.now_ns = 14 * S
    assert script.session.on_deadline(14 * S) == []
    assert script.out() == [Pingreq()]
    assert script.session.deadline_ns() == 17 * S
    script.now_ns = 15 * S
    assert script.say(Pingresp()) == []
    assert script.session.deadline_ns() == 24 * S


def test_a_server_that_falls_silent_is_found_also_while_we_send() -> None:
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    for second in range(1, 10):
        script.now_ns = second * S
        script.publish(second, qos=0)
        script.out()
        script.drain()
    assert script.session.deadline_ns() == 10 * S
    script.session.on_deadline(10 * S)
    script.now_ns = 10 * S
    assert script.out() == [Pingreq()]
    assert script.session.on_deadline(12 * S) == []
    assert script.session.on_deadline(13 * S) == [NoResponse(expected="PINGRESP", waited_ns=13 * S)]
    assert script.session.state is State.OVER
    assert script.session.deadline_ns() is None


def test_a_slow_server_that_still_sends_is_not_dead() -> None:
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    script.session.on_deadline(10 * S)
    script.session.receive(bytes.fromhex("30 64 00 01"), 12 * S)
    assert script.session.on_deadline(13 * S) == []
    assert script.session.deadline_ns() == 15 * S
    assert script.session.on_deadline(15 * S) == [NoResponse(expected="PINGRESP", waited_ns=3 * S)]


def test_a_round_trip_is_a_ping_behind_what_was_published() -> None:
    """MQTT 5.0 §3.12.4: one PINGRESP for each PINGREQ."""
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    script.publish("a", qos=0)
    assert script.session.round_trip("behind a", 0)
    assert [type(packet) for packet in script.out()] == [Publish, Pingreq]
    for _ in range(ROUND_TRIPS_MAX - 1):
        assert script.session.round_trip("more", 0)
    assert not script.session.round_trip("another", 0)
    assert len(script.out()) == ROUND_TRIPS_MAX - 1
    script.drain()
    assert script.say(Pingresp()) == [RoundTrip("behind a")]
    assert script.say(*[Pingresp()] * (ROUND_TRIPS_MAX - 1)) == [RoundTrip("more")] * (ROUND_TRIPS_MAX - 1)
    assert script.say(Pingresp()) == []  # to nothing that was asked
    assert script.session.round_trip("another", 0)


def test_a_round_trip_is_not_answered_by_the_ping_before_it() -> None:
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    script.session.on_deadline(10 * S)
    script.now_ns = 11 * S
    assert script.session.round_trip("mine", 11 * S)
    assert script.out() == [Pingreq(), Pingreq()]
    assert script.say(Pingresp()) == []
    assert script.session.deadline_ns() == 14 * S  # still owed
    assert script.say(Pingresp()) == [RoundTrip("mine")]
    assert script.session.deadline_ns() == 21 * S


def test_a_round_trip_that_never_ends_is_a_silent_server_also_without_keep_alive() -> None:
    script = Script(keep_alive_s=0, response_timeout_s=3)
    script.connect()
    script.session.round_trip("mine", 1 * S)
    assert script.session.deadline_ns() == 4 * S
    assert script.session.on_deadline(4 * S) == [NoResponse(expected="PINGRESP", waited_ns=4 * S)]


def test_a_round_trip_dies_with_its_link() -> None:
    script = Script()
    with pytest.raises(LocalProtocolError, match="round_trip"):
        script.session.round_trip("early", 0)
    script.connect()
    script.session.round_trip("old", 0)
    script.lose()
    script.connect()
    assert script.say(Pingresp()) == []
    assert script.session.round_trip("new", 0)
    assert script.say(Pingresp()) == [RoundTrip("new")]


def test_keep_alive_0_never_pings() -> None:
    script = Script(keep_alive_s=0)
    script.connect()
    assert script.session.deadline_ns() is None


def test_a_connack_or_suback_that_never_comes() -> None:
    script = Script(response_timeout_s=2, keep_alive_s=0)
    script.session.connect(5 * S)
    assert script.session.deadline_ns() == 7 * S
    assert script.session.on_deadline(6 * S) == []
    assert script.session.on_deadline(7 * S) == [NoResponse(expected="CONNACK", waited_ns=2 * S)]
    script.lose()
    script.connect()
    script.session.subscribe([Subscription(filter="a")], 3 * S)
    assert script.session.deadline_ns() == 5 * S
    assert script.session.on_deadline(5 * S) == [NoResponse(expected="SUBACK", waited_ns=2 * S)]
