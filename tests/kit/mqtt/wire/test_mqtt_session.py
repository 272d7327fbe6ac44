"""One connection of a `ClientSession`: handshake, limits, keep alive and protocol violations."""

from __future__ import annotations

import pytest

from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.kit.mqtt.wire.events import (
    Acknowledged,
    Connected,
    ConnectRejected,
    Disconnected,
    NoResponse,
    RoundTrip,
    Server,
)
from gateway.kit.mqtt.wire.packets import (
    Connack,
    Connect,
    Disconnect,
    Pingreq,
    Pingresp,
    Publish,
    Subscription,
    Will,
)
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.session import ROUND_TRIPS_MAX, State
from gateway.kit.mqtt.wire.terms import Version
from tests.kit.mqtt.wire.script import S, Script, ack
from tests.kit.mqtt.wire.session_rig import BOTH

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


def test_connack_properties_take_effect() -> None:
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
def test_rejected_connection_reports_its_reason(version: Version, code: int, reason: int) -> None:
    script = Script(version)
    script.session.connect(0)
    more = Properties(reason_string="why", server_reference="b:1") if version is Version.V5 else Properties()
    events = script.receive(Connack(session_present=False, reason=code, properties=more))
    v5 = version is Version.V5
    assert events == [
        ConnectRejected(
            reason=reason, reason_string="why" if v5 else "", server_reference="b:1" if v5 else ""
        )
    ]
    assert script.session.state is State.OVER
    assert script.session.receive(b"garbage", 0) == []
    assert script.session.deadline_ns() is None


def test_3_1_1_connack_in_response_to_a_5_0_connect_is_understood() -> None:
    """MQTT 3.1.1 §3.1.2.2: an unacceptable protocol level gets return code 1, without properties."""
    script = Script()
    script.session.connect(0)
    (event,) = script.session.receive(bytes.fromhex("20 02 00 01"), 0)
    assert isinstance(event, ConnectRejected)
    assert event.reason == ReasonCode.UNSUPPORTED_PROTOCOL_VERSION
    assert "3.1.1" in event.reason_string


@pytest.mark.parametrize(
    ("stream", "what"),
    [
        ("d0 00", "expected CONNACK"),
        ("20 03 01 00 00", "3.2.2.1.1"),  # Session Present on the first, clean connection
        ("20 03 00 02 00", "3.2.2.2"),
        ("20 03 00 00 00 20 03 00 00 00", "CONNACK"),  # a second CONNACK
        ("20 03 00 00 00 f0 00", "AUTH"),  # the client sent no Authentication Method, §4.12
        ("20 03 00 00 00 82 06 00 01 00 00 01 61 00", "2.1.3|SUBSCRIBE|bytes"),
        ("20 03 00 00 00 c0 00", "PINGREQ"),
        ("20 03 00 00 00 90 04 00 05 00 00", "packet identifier 5"),
        ("20 03 00 00 00 ff ff ff ff ff 01", "2.1.4"),
        ("20 03 00 00 00 30 ff ff ff 7f", "Maximum Packet Size"),
        ("48 54 54 50", "expected CONNACK"),  # an HTTP server: "HTTP"
    ],
)
def test_protocol_violation_by_the_server_ends_the_session(stream: str, what: str) -> None:
    script = Script()
    script.session.connect(0)
    script.out()
    with pytest.raises(RemoteProtocolError, match=what):
        script.session.receive(bytes.fromhex(stream), 0)
    assert script.session.state is State.OVER
    assert script.publish("t") is False


def test_3_1_1_rejects_server_disconnect_and_unknown_return_codes() -> None:
    script = Script(Version.V311)
    script.connect()
    with pytest.raises(RemoteProtocolError, match="DISCONNECT"):
        script.session.receive(b"\xe0\x00", 0)
    assert script.out() == []
    script = Script(Version.V311)
    script.session.connect(0)
    with pytest.raises(RemoteProtocolError, match=r"3\.2\.2\.3"):
        script.session.receive(bytes.fromhex("20 02 00 06"), 0)


def test_violation_is_reported_to_the_server_and_earlier_events_are_kept() -> None:
    """MQTT 5.0 §4.13.1: DISCONNECT carries the reason.

    `lost` returns the events from before the violation.
    """
    script = Script()
    script.connect()
    assert script.publish("a")
    script.out()
    with pytest.raises(RemoteProtocolError, match="QoS 3"):
        script.session.receive(bytes.fromhex("40 02 00 01 36 00"), 0)
    assert script.out() == [Disconnect(reason=ReasonCode.MALFORMED_PACKET)]
    assert script.lose() == [Acknowledged(["a"])]


# Disconnects and timeouts


def test_disconnect_from_the_server_is_reported() -> None:
    script = Script()
    script.connect()
    properties = Properties(reason_string="maintenance", server_reference="b2:1883")
    assert script.receive(Disconnect(reason=0x8B, properties=properties)) == [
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


def test_ping_is_sent_only_when_the_connection_is_idle() -> None:
    """MQTT 5.0 §3.1.2.10."""
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    assert script.session.deadline_ns() == 10 * S
    script.now_ns = 4 * S
    script.publish("a")
    script.out()
    script.now_ns = 9 * S
    script.receive(ack(1))
    assert script.session.deadline_ns() == 14 * S
    assert script.session.on_deadline(13 * S) == []
    assert script.out() == []
    script.now_ns = 14 * S
    assert script.session.on_deadline(14 * S) == []
    assert script.out() == [Pingreq()]
    assert script.session.deadline_ns() == 17 * S
    script.now_ns = 15 * S
    assert script.receive(Pingresp()) == []
    assert script.session.deadline_ns() == 24 * S


def test_unresponsive_server_is_detected_while_the_client_is_sending() -> None:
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


def test_slow_server_that_still_sends_does_not_time_out() -> None:
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    script.session.on_deadline(10 * S)
    script.session.receive(bytes.fromhex("30 64 00 01"), 12 * S)
    assert script.session.on_deadline(13 * S) == []
    assert script.session.deadline_ns() == 15 * S
    assert script.session.on_deadline(15 * S) == [NoResponse(expected="PINGRESP", waited_ns=3 * S)]


def test_round_trip_probe_is_a_ping_after_the_queued_publishes() -> None:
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
    assert script.receive(Pingresp()) == [RoundTrip("behind a")]
    assert script.receive(*[Pingresp()] * (ROUND_TRIPS_MAX - 1)) == [RoundTrip("more")] * (
        ROUND_TRIPS_MAX - 1
    )
    assert script.receive(Pingresp()) == []  # an unsolicited PINGRESP
    assert script.session.round_trip("another", 0)


def test_round_trip_probe_is_not_completed_by_an_earlier_ping() -> None:
    script = Script(keep_alive_s=10, response_timeout_s=3)
    script.connect()
    script.session.on_deadline(10 * S)
    script.now_ns = 11 * S
    assert script.session.round_trip("mine", 11 * S)
    assert script.out() == [Pingreq(), Pingreq()]
    assert script.receive(Pingresp()) == []
    assert script.session.deadline_ns() == 14 * S  # the probe is still pending
    assert script.receive(Pingresp()) == [RoundTrip("mine")]
    assert script.session.deadline_ns() == 21 * S


def test_round_trip_probe_times_out_even_without_keep_alive() -> None:
    script = Script(keep_alive_s=0, response_timeout_s=3)
    script.connect()
    script.session.round_trip("mine", 1 * S)
    assert script.session.deadline_ns() == 4 * S
    assert script.session.on_deadline(4 * S) == [NoResponse(expected="PINGRESP", waited_ns=4 * S)]


def test_round_trip_probe_is_discarded_on_connection_loss() -> None:
    script = Script()
    with pytest.raises(LocalProtocolError, match="round_trip"):
        script.session.round_trip("early", 0)
    script.connect()
    script.session.round_trip("old", 0)
    script.lose()
    script.connect()
    assert script.receive(Pingresp()) == []
    assert script.session.round_trip("new", 0)
    assert script.receive(Pingresp()) == [RoundTrip("new")]


def test_keep_alive_0_never_pings() -> None:
    script = Script(keep_alive_s=0)
    script.connect()
    assert script.session.deadline_ns() is None


def test_missing_connack_or_suback_times_out() -> None:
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
