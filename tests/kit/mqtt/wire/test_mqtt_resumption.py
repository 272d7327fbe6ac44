"""One `ClientSession` across several connections: unacknowledged publishes are resent."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.core.errors import RemoteProtocolError
from gateway.kit.mqtt.wire.events import Acknowledged, Event, Message, Rejected, TooLarge, Unsent
from gateway.kit.mqtt.wire.packets import Acknowledgement, Publish, Suback, Subscription
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.terms import PacketType, Version
from tests.kit.mqtt.wire.script import Script, ack, flat

relaxed = settings(deadline=None)  # other tests share the machine
BOTH = pytest.mark.parametrize("version", Version)
PUBREC, PUBREL, PUBCOMP = PacketType.PUBREC, PacketType.PUBREL, PacketType.PUBCOMP


def resent_publishes(script: Script) -> list[tuple[int, bytes, bool]]:
    return [(p.packet_id, p.payload, p.dup) for p in script.out() if isinstance(p, Publish)]


@BOTH
def test_first_connection_is_clean_and_the_next_one_resumes(version: Version) -> None:
    """MQTT 5.0 §3.2.2.1.1: a client without session state must not accept Session Present."""
    script = Script(version)
    assert script.connect().clean_start is True
    script.lose()
    assert script.connect(session_present=True).clean_start is False
    script.lose()
    always = Script(version, clean_start=True)
    for _ in range(2):
        assert always.connect().clean_start is True
        always.lose()
    always.session.connect(0)
    with pytest.raises(RemoteProtocolError, match="Session Present"):
        always.session.receive(bytes.fromhex("20 03 01 00 00" if version is Version.V5 else "20 02 01 00"), 0)


@BOTH
def test_publishes_are_resent_in_order_as_duplicates_if_the_session_is_present(version: Version) -> None:
    """MQTT 5.0 §4.4 and §4.6, 3.1.1 §4.4: original packet identifiers, original order, DUP."""
    script = Script(version)
    script.connect()
    for token in (b"a", b"b", b"c", b"d"):
        script.publish(token, payload=token, qos=2 if token == b"b" else 1)
    script.out()
    script.receive(ack(1))
    assert script.lose() == []
    script.connect(session_present=True)
    assert resent_publishes(script) == [(2, b"b", True), (3, b"c", True), (4, b"d", True)]
    assert flat(script.receive(ack(3), ack(2, PUBREC), ack(2, PUBCOMP), ack(4))) == [
        ("done", b"c"),
        ("done", b"b"),
        ("done", b"d"),
    ]


@BOTH
def test_publishes_are_resent_as_new_with_their_tokens_if_the_session_is_lost(version: Version) -> None:
    script = Script(version)
    script.connect()
    script.publish("a", payload=b"a")
    script.publish("b", payload=b"b", qos=2)
    script.out()
    script.receive(ack(2, PUBREC))
    script.out()
    script.lose()
    script.connect(session_present=False)
    assert resent_publishes(script) == [(1, b"a", False), (2, b"b", False)]
    assert script.receive(ack(1), ack(2, PUBREC), ack(2, PUBCOMP)) == [Acknowledged(["a", "b"])]


@BOTH
def test_qos_2_publish_resumes_with_pubrel(version: Version) -> None:
    """MQTT 5.0 §4.3.3 and §4.4: after PUBREC the PUBLISH is never sent again; PUBRELs keep their order."""
    script = Script(version)
    script.connect()
    for token in "abc":
        script.publish(token, qos=2)
    script.out()
    script.receive(ack(2, PUBREC), ack(1, PUBREC))
    script.lose()
    script.connect(session_present=True)
    packets = script.out()
    assert packets[:2] == [ack(2, PUBREL), ack(1, PUBREL)]
    assert [p.packet_id for p in packets[2:] if isinstance(p, Publish)] == [3]
    assert flat(script.receive(ack(1, PUBCOMP), ack(2, PUBCOMP))) == [("done", "a"), ("done", "b")]


def test_pubcomp_not_found_is_success_only_during_recovery() -> None:
    """MQTT 5.0 §3.7.2.1, Packet Identifier not found."""
    not_found = ReasonCode.PACKET_IDENTIFIER_NOT_FOUND
    script = Script()
    script.connect()
    script.publish("a", qos=2)
    script.publish("b", qos=2)
    script.out()
    script.receive(ack(1, PUBREC))
    script.lose()
    script.connect(session_present=True)
    assert script.receive(ack(1, PUBCOMP, not_found)) == [Acknowledged(["a"])]
    script.receive(ack(2, PUBREC))
    assert script.receive(ack(2, PUBCOMP, not_found)) == [Rejected(token="b", reason=not_found)]


def test_a_smaller_window_after_resumption_is_honoured_and_new_publishes_wait() -> None:
    """MQTT 5.0 §4.9: the quota of the new connection applies. §4.6: older messages go first."""
    script = Script()
    script.connect()
    for token in range(5):
        script.publish(token, payload=b"%d" % token)
    script.out()
    script.lose()
    script.connect(Properties(receive_maximum=2), session_present=True)
    assert resent_publishes(script) == [(1, b"0", True), (2, b"1", True)]
    assert script.publish("new") is False
    assert script.session.quota == 0
    assert script.receive(ack(1)) == [Acknowledged([0])]
    assert resent_publishes(script) == [(3, b"2", True)]
    assert script.receive(ack(2), ack(3)) == [Acknowledged([1, 2])]
    assert resent_publishes(script) == [(4, b"3", True), (5, b"4", True)]
    assert script.publish("new") is False
    script.receive(ack(4))
    assert script.publish("new")
    assert resent_publishes(script) == [(6, b"", False)]


def test_publishes_that_the_new_server_does_not_support_are_rejected() -> None:
    script = Script()
    script.connect()
    script.publish("large", payload=b"x" * 100)
    script.publish("qos 2", qos=2)
    script.publish("retain", retain=True)
    script.publish("good")
    script.out()
    script.lose()
    script.connect(
        Properties(maximum_packet_size=50, maximum_qos=1, retain_available=0), session_present=False
    )
    assert resent_publishes(script) == [(4, b"", False)]
    assert [event for event in script.events if isinstance(event, TooLarge | Rejected)] == [
        TooLarge(token="large", size_bytes=108, limit_bytes=50),
        Rejected(token="qos 2", reason=0x9B, reason_string=_REASON),
        Rejected(token="retain", reason=0x9A, reason_string=_REASON),
    ]
    assert script.receive(ack(4)) == [Acknowledged(["good"])]


_REASON = "not sent: the server announced that it does not support this"


def test_identifier_that_a_resumed_server_may_still_hold_is_not_reused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A new QoS 2 publish with that identifier would be dropped as a duplicate (MQTT 5.0 §4.3.3)."""
    monkeypatch.setattr("gateway.kit.mqtt.wire.publisher.PACKET_ID_MAX", 99)  # wrap around early
    script = Script()
    script.connect()
    script.publish("large", payload=b"x" * 100, qos=2)
    script.out()
    script.lose()
    script.connect(Properties(maximum_packet_size=50), session_present=True)
    for token in range(200):
        assert script.publish(token, qos=1)
        (packet,) = script.out()
        assert isinstance(packet, Publish)
        assert packet.packet_id != 1
        script.receive(ack(packet.packet_id))
        if packet.packet_id == 99:
            break
    assert script.publish("again")
    (packet,) = script.out()
    assert isinstance(packet, Publish)
    assert packet.packet_id == 2
    script.lose()
    script.connect(session_present=False)
    script.receive(ack(2))
    assert script.session.in_flight == 0


def test_request_is_discarded_on_connection_loss_and_frees_its_identifier() -> None:
    script = Script()
    script.connect()
    request = script.session.subscribe([Subscription(filter="a")], 0)
    script.lose()
    script.connect(session_present=True)
    with pytest.raises(RemoteProtocolError, match="packet identifier"):
        script.receive(Suback(packet_id=request, reasons=(0,)))


# Inbound


@BOTH
def test_qos_1_message_is_redelivered_after_reconnect_and_stale_ack_is_ignored(
    version: Version,
) -> None:
    script = Script(version)
    script.connect()
    publish = Publish(topic="c", payload=b"x", qos=1, packet_id=1)
    (old,) = script.receive(publish)
    script.lose()
    script.connect(session_present=True)
    (new,) = script.receive(msgspec.structs.replace(publish, dup=True))
    assert isinstance(old, Message)
    assert isinstance(new, Message)
    assert new.dup is True
    assert script.session.acknowledge(old) is False
    assert script.out() == []
    assert script.session.acknowledge(new) is True
    assert script.out() == [ack(1)]


@BOTH
def test_qos_2_message_is_not_delivered_twice_after_a_reconnect(version: Version) -> None:
    """If acknowledged while disconnected, PUBREC is sent when the server resends (MQTT 5.0 §4.3.3)."""
    script = Script(version)
    script.connect()
    publish = Publish(topic="c", payload=b"x", qos=2, packet_id=9)
    (message,) = script.receive(publish)
    script.lose()
    assert isinstance(message, Message)
    assert script.session.acknowledge(message) is True
    script.connect(session_present=True)
    assert script.out() == []
    assert script.receive(msgspec.structs.replace(publish, dup=True)) == []
    assert script.out() == [ack(9, PUBREC)]
    script.lose()
    script.connect(session_present=True)
    assert script.receive(ack(9, PUBREL)) == []
    assert script.out() == [ack(9, PUBCOMP)]


def test_pending_qos_2_message_survives_reconnects_but_not_the_session() -> None:
    script = Script()
    script.connect()
    publish = Publish(topic="c", payload=b"x", qos=2, packet_id=9)
    (message,) = script.receive(publish)
    assert isinstance(message, Message)
    script.lose()
    script.connect(session_present=True)
    assert script.receive(msgspec.structs.replace(publish, dup=True)) == []
    assert script.out() == []
    assert script.session.acknowledge(message) is True
    assert script.out() == [ack(9, PUBREC)]
    script.lose()
    script.connect(session_present=False)
    assert len(script.receive(publish)) == 1
    assert script.session.acknowledge(message) is False


# Property test


class Peer:
    """A server with a session that records the payloads it receives, and loses packets on a disconnect."""

    def __init__(self) -> None:
        self.payloads: list[bytes] = []
        self.received: set[int] = set()
        self.responses: list[Acknowledgement] = []

    def receive(self, packets: list[object]) -> None:
        for packet in packets:
            if isinstance(packet, Publish) and packet.qos == 1:
                self.payloads.append(packet.payload)
                self.responses.append(ack(packet.packet_id))
            elif isinstance(packet, Publish) and packet.qos == 2:
                if packet.packet_id not in self.received:
                    self.received.add(packet.packet_id)
                    self.payloads.append(packet.payload)
                self.responses.append(ack(packet.packet_id, PUBREC))
            elif isinstance(packet, Acknowledgement) and packet.type is PUBREL:
                was_received = packet.packet_id in self.received
                self.received.discard(packet.packet_id)
                self.responses.append(ack(packet.packet_id, PUBCOMP, 0 if was_received else 0x92))

    def drop_session(self) -> None:
        self.received.clear()


@relaxed
@given(data=st.data())
def test_every_token_is_returned_once_despite_any_disconnects(data: st.DataObject) -> None:
    """QoS 1 arrives at least once, and QoS 2 exactly once while the server keeps the session."""
    script, peer = Script(in_flight_max=6), Peer()
    script.connect()
    events: list[Event] = []
    accepted: dict[int, int] = {}
    forgot = False
    for _ in range(data.draw(st.integers(1, 40))):
        step = data.draw(st.sampled_from(["publish", "publish", "move", "move", "cut", "forget"]))
        if step == "publish":
            token, qos = len(accepted), data.draw(st.integers(0, 2))
            if script.publish(token, payload=b"%d" % token, qos=qos):
                accepted[token] = qos
        elif step == "move":
            peer.receive(list(script.out()))
            events += script.drain()
            count = data.draw(st.integers(0, len(peer.responses)))
            events += script.receive(*peer.responses[:count])
            del peer.responses[:count]
        else:
            if data.draw(st.booleans()):
                peer.receive(list(script.out()))  # the packets arrive, but the responses are lost
            events += script.lose()
            peer.responses.clear()
            if step == "forget":
                peer.drop_session()
                forgot = True
            window = Properties(receive_maximum=data.draw(st.integers(1, 8)))
            script.connect(window, session_present=step == "cut")
            events += script.events
    for _ in range(40):
        peer.receive(list(script.out()))
        events += script.drain()
        events += script.receive(*peer.responses)
        peer.responses.clear()
    back = [token for event in events if isinstance(event, Acknowledged | Unsent) for token in event.tokens]
    assert sorted(map(str, back)) == sorted(map(str, accepted))
    assert script.session.in_flight == 0
    assert script.session.strays == 0
    for token, qos in accepted.items():
        times = peer.payloads.count(b"%d" % token)
        if qos == 1:
            assert times >= 1
        if qos == 2:
            assert times >= 1 if forgot else times == 1
