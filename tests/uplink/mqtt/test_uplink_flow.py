"""How an uplink fills the broker's window, and what it does when acknowledgements are missing."""

from __future__ import annotations

import asyncio

from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.flow.uplink import Route
from gateway.uplink.congestion_window import WRITE_BUFFER_BYTES
from gateway.uplink.mqtt.uplink import GATHER_NS, MqttUplink
from tests.support.virtual_time import now_ns, run
from tests.uplink.mqtt.flow_rig import SECOND_NS, FakeClock, FakeEndpoint, FakeOutbox
from tests.uplink.wiring import broker_connection, mqtt_uplink

CONNACK = bytes.fromhex("20 02 00 00")  # accepted, no session: MQTT 3.1.1 section 3.2


def uplink_with(
    outbox: FakeOutbox, *, live_first: bool = False, retain: bool = False, packet_max: int = 1000
) -> MqttUplink:
    route = Route(
        rule=0,
        messages=lambda batch, *, historical: [(b"t", b"%d" % batch.seq * (100 if batch.seq == 2 else 1))],
        qos=1,
        retain=retain,
        live_first=live_first,
    )
    session = ClientSession(
        Settings(
            client_id="gw",
            version=Version.V311,
            clean_start=True,
            in_flight_max=20,
            is_paced=True,
            keep_alive_s=0,
            outgoing_packet_size_max=packet_max,
        )
    )
    connection = broker_connection(endpoint=FakeEndpoint(), session=session, clock=FakeClock())
    uplink = mqtt_uplink(connection)
    uplink.connect_outboxes([[outbox]], lambda stream, layout: (route,))  # type: ignore[list-item]  # a stand-in
    return uplink


def receive(uplink: MqttUplink, data: bytes) -> bytes:
    events = uplink.session.receive(data, now_ns())
    if events:
        uplink.link_events(events)
    return b"".join(uplink.session.to_send(now_ns()))


def complete_connect(uplink: MqttUplink) -> bytes:
    uplink.link_up()
    uplink.session.to_send(now_ns())
    return receive(uplink, CONNACK)


def publishes(data: bytes) -> list[tuple[int, int]]:
    """Return (packet identifier, RETAIN) of each QoS 1 PUBLISH on topic t (MQTT 3.1.1 section 3.3)."""
    result = []
    while data:
        length = data[1]
        body = data[2 : 2 + length]
        assert length < 128 or body[2:8] == b"status"
        if length >= 128:  # the status message: two length bytes
            data = data[3 + (data[1] & 0x7F) + (data[2] << 7) :]
            continue
        if body[2:3] == b"t":
            result.append((int.from_bytes(body[3:5], "big"), data[0] & 1))
        data = data[2 + length :]
    return result


def puback(packet_id: int) -> bytes:
    return b"\x40\x02" + packet_id.to_bytes(2, "big")


def test_window_leaves_room_for_replies_and_is_refilled_when_half_empty() -> None:
    async def main() -> None:
        outbox = FakeOutbox()
        outbox.waiting.extend(range(1, 101))
        uplink = uplink_with(outbox)
        first = publishes(complete_connect(uplink))
        assert uplink.session.in_flight == 15  # of 20, so a command's reply need not wait
        assert len(first) == 14
        for packet_id in range(1, 8):
            assert publishes(receive(uplink, puback(packet_id))) == []
        assert len(publishes(receive(uplink, puback(8)))) == 8
        uplink.reply(b"t", b"accepted", qos=1)
        uplink._send()
        assert len(publishes(b"".join(uplink.session.to_send(now_ns())))) == 1

    run(main())


def test_reply_does_not_poll_outboxes_that_were_empty() -> None:
    async def main() -> None:
        outbox = FakeOutbox()
        outbox.has_backlog = False
        uplink = uplink_with(outbox)
        complete_connect(uplink)
        receive(uplink, puback(1))
        outbox.waiting.append(1)
        uplink.reply(b"answers", b"accepted", qos=1)
        uplink._send()
        assert list(outbox.waiting) == [1]
        uplink.wake()
        uplink._send()
        assert not outbox.waiting

    run(main())


def test_window_is_refilled_soon_if_acknowledgements_arrive_singly() -> None:
    async def main() -> None:
        outbox = FakeOutbox()
        outbox.waiting.extend(range(1, 101))
        uplink = uplink_with(outbox)
        complete_connect(uplink)
        assert publishes(receive(uplink, puback(1))) == []
        await asyncio.sleep(GATHER_NS / SECOND_NS)
        uplink._send()
        assert len(publishes(b"".join(uplink.session.to_send(now_ns())))) == 1

    run(main())


def test_every_record_is_acknowledged_and_light_traffic_is_not_delayed() -> None:
    async def main() -> None:
        outbox = FakeOutbox()
        uplink = uplink_with(outbox)
        complete_connect(uplink)
        receive(uplink, puback(1))
        for number in range(1, 6):
            outbox.waiting.append(number)
            uplink._send()
            sent = publishes(b"".join(uplink.session.to_send(now_ns())))
            assert len(sent) == 1
            receive(uplink, puback(sent[0][0]))
        assert outbox.acknowledged == [1, 2, 3, 4, 5]
        assert (uplink.counters.acknowledged, uplink.counters.own_acknowledged) == (6, 1), (
            "the status is no value"
        )

    run(main())


def test_values_stay_in_the_outbox_while_the_connection_has_unsent_data() -> None:
    """In the outbox, an alarm can still overtake them."""

    async def main() -> None:
        outbox = FakeOutbox()
        uplink = uplink_with(outbox)
        complete_connect(uplink)
        uplink.endpoint.unsent_bytes = WRITE_BUFFER_BYTES
        outbox.waiting.append(1)
        uplink._send()
        assert publishes(b"".join(uplink.session.to_send(now_ns()))) == []
        uplink.endpoint.unsent_bytes = 0
        uplink._send()
        assert len(publishes(b"".join(uplink.session.to_send(now_ns())))) == 1

    run(main())


def test_newest_value_is_retained_even_if_live_values_overtake_the_backlog() -> None:
    async def main() -> None:
        outbox = FakeOutbox()
        uplink = uplink_with(outbox, live_first=True, retain=True)
        complete_connect(uplink)
        retain_flags = {}
        for number, is_historical in (
            (3, True),  # the newest change so far
            (6, False),
            (4, True),
            (7, True),
        ):
            outbox.is_historical = is_historical
            outbox.waiting.append(number)
            uplink._send()
            ((identity, retain_flags[number]),) = publishes(b"".join(uplink.session.to_send(now_ns())))
            receive(uplink, puback(identity))
        assert retain_flags == {3: 1, 6: 1, 4: 0, 7: 1}

    run(main())


def test_oversized_message_for_a_3_1_1_broker_is_skipped_and_the_rest_is_sent() -> None:
    async def main() -> None:
        outbox = FakeOutbox()
        outbox.waiting.extend([1, 2, 3])
        uplink = uplink_with(outbox, packet_max=64)
        sent = publishes(complete_connect(uplink))
        uplink.link_events(uplink.session.on_deadline(now_ns()))
        assert len(sent) == 2
        assert uplink.counters.quarantined == 1
        assert outbox.acknowledged == [2]

    run(main())


def test_periodic_check_runs_with_the_acknowledgements_of_one_second_scans() -> None:
    async def main() -> None:
        uplink, checks = uplink_with(FakeOutbox()), []
        check = uplink._check
        uplink._check = lambda at_ns: checks.append(at_ns) or check(at_ns)  # type: ignore[method-assign]  # a spy
        task = asyncio.create_task(uplink.run())
        await asyncio.sleep(0)
        complete_connect(uplink)
        receive(uplink, bytes.fromhex("40 02 00 01"))  # PUBACK of the status
        await asyncio.sleep(1.4)
        checks.clear()
        scans = []
        for _ in range(5):
            scans.append(now_ns())
            uplink.link_events([])
            uplink.link_events([])
            await asyncio.sleep(1)
        assert checks == scans
        await asyncio.sleep(3)
        assert len(checks) == 8, "the timer takes over"
        task.cancel()

    run(main())
