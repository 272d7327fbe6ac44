"""Records that are sent together give the same packets and tokens as records that are sent one by one."""

from types import SimpleNamespace

from hypothesis import given
from hypothesis import strategies as st

from gateway.core.batch import Batch
from gateway.uplink.mqtt.record_sender import RecordSender
from tests.kit.mqtt.wire.script import Script, ack, flat

RECORDS = st.tuples(
    st.sampled_from([0, 0, 0, 1]),  # outbox
    st.sampled_from([1, 1, 1, 0]),  # QoS
    st.sampled_from([False, False, False, True]),  # retain
    st.sampled_from([1, 1, 1, 2]),  # number of messages
)


def send(records, *, together, messages, room_bytes, window):
    script = Script(in_flight_max=window)
    script.connect()
    sender = RecordSender(script.session, SimpleNamespace(is_urgent=lambda _entry: False), None, None)
    outboxes = [SimpleNamespace(sent_bytes=0, is_compressing=False) for _ in range(2)]
    batch = Batch(layout=None, values=(1,), received_ns=0)
    entries = [
        SimpleNamespace(
            outbox=outboxes[record[0]], batch=batch, stream=number, is_historical=False, waiting=0
        )
        for number, record in enumerate(records)
    ]

    def routes(number, _layout):
        _, qos, retain, count = records[number]
        route = SimpleNamespace(rule=number, qos=qos, retain=retain, live_first=False)
        route.messages = lambda _batch, historical: [(b"t", b"%d" % number)] * count
        return [route]

    sender.routes, count = routes, 1
    while count and messages > 0 < room_bytes and (entries or not sender.is_idle):
        if sender.is_idle:
            sender.enqueue(entries[:together])
            del entries[:together]
        count, size_bytes, _ = sender.send(messages, room_bytes)
        messages, room_bytes = messages - count, room_bytes - size_bytes
    packets = script.out()
    events = script.drain() + script.receive(*[ack(packet.packet_id) for packet in packets if packet.qos])
    return packets, flat(events), outboxes, messages, room_bytes


@given(st.lists(RECORDS, min_size=4), st.integers(1, 20), st.integers(1, 200), st.integers(1, 20))
def test_records_sent_together_equal_records_sent_singly(records, messages, room_bytes, window):
    limits = {"messages": messages, "room_bytes": room_bytes, "window": window}
    assert send(records, together=8, **limits) == send(records, together=1, **limits)
