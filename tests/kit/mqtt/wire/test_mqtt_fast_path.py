"""The fast path for incoming PUBLISH packets gives the same result as the ordinary decoder."""

from __future__ import annotations

from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from gateway.core.errors import RemoteProtocolError
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.incoming import Incoming
from gateway.kit.mqtt.wire.packets import Publish
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.terms import Version
from tests.kit.mqtt.wire.script import Script

PROPERTIES = [NONE, Properties(subscription_identifiers=(300,)), Properties(topic_alias=1)]
PUBLISHES = st.tuples(
    st.sampled_from(["a", "a/é", "\ufeffb", "t" * 200]),
    st.sampled_from([b"", b"1", b"x" * 130, b"x" * 400]),
    st.sampled_from([0, 1, 1, 1, 2]),
    st.booleans(),
    st.sampled_from(PROPERTIES),
)


def outcome(version, stream, cut):
    script = Script(version, receive_maximum=4, receive_overrun_max=1, maximum_packet_size=500)
    script.connect()
    events = []
    try:
        for chunk in (stream[:cut], stream[cut:]):
            events += script.session.receive(chunk, 0)
    except RemoteProtocolError as error:
        return [*events, str(error), *script.session.lost(0)]
    return events


@given(
    version=st.sampled_from(Version),
    publishes=st.lists(PUBLISHES, min_size=1, max_size=8),
    damage=st.lists(
        st.tuples(st.integers(0, 60), st.sampled_from(b"\x00\x01\x02+#\x38\x7f\x80\xff")), max_size=2
    ),
    cut=st.integers(0, 600),
)
def test_fast_path_agrees_with_the_decoder(version, publishes, damage, cut):
    stream = bytearray()
    for number, (topic, payload, qos, retain, properties) in enumerate(publishes, 1):
        packet = Publish(
            topic=topic,
            payload=payload,
            qos=qos,
            retain=retain,
            packet_id=number if qos else 0,
            properties=properties if version is Version.V5 else NONE,
        )
        stream += encode(packet, version)
    for at, byte in damage:
        stream[at % len(stream)] = byte
    fast = outcome(version, bytes(stream), cut)
    with patch.object(Incoming, "read_plain", lambda _self, _data, position, _events: position):
        assert fast == outcome(version, bytes(stream), cut)


def test_acknowledgements_keep_the_order_of_arrival():
    script = Script()
    script.connect()
    messages = script.receive(*(Publish(topic="t", payload=b"", qos=1, packet_id=n) for n in (7, 300, 2)))
    assert [type(message) for message in messages] == [Message] * 3
    script.session.acknowledge_all(messages[1:])
    assert script.out() == []
    script.session.acknowledge_all(messages[:1])
    assert [packet.packet_id for packet in script.out()] == [7, 300, 2]
