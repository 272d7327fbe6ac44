"""A `ClientSession` handles arbitrary bytes, however they are fragmented, in bounded memory."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.errors import RemoteProtocolError
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.events import (
    Acknowledged,
    Message,
    Rejected,
    TooLarge,
)
from gateway.kit.mqtt.wire.packets import (
    Packet,
    Pingresp,
    Publish,
    Suback,
)
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.session import ClientSession, State
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import Version
from tests.kit.mqtt.wire.script import Script, ack, feed, flat
from tests.kit.mqtt.wire.session_rig import BOTH, PUBCOMP, PUBREC, busy, relaxed
from tests.support.declared_limits import reaches


def sample_stream(version: Version) -> bytes:
    """Return a stream that a server may send to a session with ten QoS 1 and two QoS 2
    publishes in flight.
    """
    v5 = version is Version.V5
    properties = Properties(content_type="json", user_properties=(("a", "b" * 200),)) if v5 else Properties()
    packets: list[Packet] = [
        *(ack(i) for i in range(1, 6)),
        Publish(topic="cmd/a", payload=b"x" * 300, qos=1, packet_id=1, properties=properties),
        ack(6, reason=0x10 if v5 else 0),
        ack(11, PUBREC),
        Pingresp(),
        Suback(packet_id=13, reasons=(1,)),
        *(ack(i) for i in range(7, 11)),
        Publish(topic="cmd/b", payload=b"", qos=2, packet_id=2, dup=True),
        ack(12, PUBREC),
        ack(12, PUBCOMP),
        Publish(topic="cmd/c", payload=b"y"),
        ack(11, PUBCOMP),
    ]
    return b"".join(encode(packet, version) for packet in packets)


@BOTH
@relaxed
@given(sizes=st.lists(st.integers(1, 40), min_size=1, max_size=5))
def test_events_do_not_depend_on_how_the_stream_is_fragmented(version: Version, sizes: list[int]) -> None:
    stream = sample_stream(version)
    unfragmented, _ = feed(busy(version), stream, [len(stream)])

    def key(event: object) -> str:
        return repr(event)

    for cut in ([1], sizes):
        session = busy(version)
        fragmented, error = feed(session, stream, cut)
        assert error == ""
        assert sorted(flat(fragmented), key=key) == sorted(flat(unfragmented), key=key)
        order = [event for event in flat(fragmented) if isinstance(event, tuple)]
        assert order == [event for event in flat(unfragmented) if isinstance(event, tuple)]
        assert session.in_flight == 0
    assert len(flat(unfragmented)) == 12 + 3 + 1


@BOTH
@relaxed
@given(stream=st.binary(max_size=200), sizes=st.lists(st.integers(1, 30), min_size=1, max_size=4))
def test_any_bytes_give_events_or_a_remote_error(version: Version, stream: bytes, sizes: list[int]) -> None:
    for session in (busy(version), ClientSession(Settings(client_id="a", version=version))):
        if session.state is State.DOWN:
            session.connect(0)
        feed(session, stream, sizes)
        session.to_send(0)
        session.on_deadline(1)
        session.lost(1)


@BOTH
@relaxed
@given(data=st.data())
def test_corrupted_stream_neither_loses_nor_duplicates_a_token(version: Version, data: st.DataObject) -> None:
    stream = bytearray(sample_stream(version))
    for _ in range(data.draw(st.integers(1, 4))):
        stream[data.draw(st.integers(0, len(stream) - 1))] = data.draw(st.integers(0, 255))
    session = busy(version)
    events, _ = feed(session, bytes(stream), [data.draw(st.integers(1, 50))])
    tokens = [token for event in events if isinstance(event, Acknowledged) for token in event.tokens]
    tokens += [event.token for event in events if isinstance(event, Rejected)]
    assert len(tokens) == len(set(map(repr, tokens)))
    assert len(tokens) + session.in_flight == 12


@reaches("gateway.kit.mqtt.wire.settings.Settings.maximum_packet_size")
def test_inbound_buffer_is_bounded_by_the_clients_maximum_packet_size() -> None:
    script = Script(maximum_packet_size=1000)
    script.connect()
    assert script.session.receive(b"\x30\xe5\x07" + b"\0" * 500, 0) == []
    script = Script(maximum_packet_size=1000)
    script.connect()
    with pytest.raises(
        RemoteProtocolError, match="found 1001 bytes, expected at most our Maximum Packet Size 1000"
    ):
        script.session.receive(b"\x30\xe6\x07", 0)


@pytest.mark.parametrize("piece", [1, 7, 5000])
@pytest.mark.parametrize("qos", [0, 1])
def test_oversized_payload_is_skipped_in_3_1_1(piece: int, qos: int) -> None:
    """MQTT 3.1.1 has no Maximum Packet Size, so this is not a violation, and later packets are processed."""
    script = Script(Version.V311, maximum_packet_size=1000)
    script.connect()
    payload = b"\x30\x03\x00\x01x" * 800  # would parse as PUBLISH packets if not skipped
    long = [Publish(topic="a/b", payload=payload, qos=qos, packet_id=qos * number) for number in (1, 2)]
    short = Publish(topic="c", payload=b"yes")
    stream = b"".join(encode(packet, Version.V311) for packet in (long[0], short, long[1], short))
    received: list[Message] = []
    for at in range(0, len(stream), piece):
        received += [
            event
            for event in script.session.receive(stream[at : at + piece], 0)
            if isinstance(event, Message)
        ]
    assert [(message.topic, message.payload, message.skipped_bytes) for message in received] == [
        ("a/b", b"", 4000), ("c", b"yes", 0), ("a/b", b"", 4000), ("c", b"yes", 0),
    ]  # fmt: skip


def test_a_connection_lost_inside_a_skipped_payload_does_not_affect_the_next_one() -> None:
    script = Script(Version.V311, maximum_packet_size=1000)
    script.connect()
    script.session.receive(encode(Publish(topic="a/b", payload=b"x" * 4000), Version.V311)[:2000], 0)
    script.session.lost(0)
    script.connect()
    assert script.session.state is State.CONNECTED


@BOTH
def test_client_size_limit_applies_if_the_server_announces_none(version: Version) -> None:
    script = Script(version, outgoing_packet_size_max=100)
    script.connect()
    assert script.publish("large", payload=b"x" * 100)
    assert script.publish("good")
    (too_large,) = script.session.on_deadline(0)
    assert isinstance(too_large, TooLarge)
    assert (too_large.token, too_large.limit_bytes) == ("large", 100)
    assert len(script.out()) == 1
