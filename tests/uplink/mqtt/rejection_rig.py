"""An MQTT uplink for which the test supplies the broker's responses."""

from __future__ import annotations

import asyncio
from collections import deque

from gateway.aio.transport.close_cause import CloseCause
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.uplink import Route
from gateway.uplink.mqtt.uplink import MqttUplink
from tests.support.virtual_time import now_ns
from tests.uplink.wiring import broker_connection, mqtt_uplink

LAYOUT = Layout(device="d", scan="s", points=[Point(device="d", tag="t", type=ValueType.INT)])
CONNACK = bytes.fromhex("20 03 00 00 00")  # accepted, no session: MQTT 5.0 section 3.2
SMALL = bytes.fromhex("20 08 00 00 05 27 00 00 00 40")  # the same with Maximum Packet Size 64


class FakeClock:
    def wall_ns(self) -> int:
        return now_ns()

    def monotonic_ns(self) -> int:
        return now_ns()

    def is_synchronised(self) -> bool:
        return True


class FakeEndpoint:
    """A fake endpoint that records when the uplink drops the connection."""

    address = "broker:1883"
    unsent_bytes = 0
    close_cause = CloseCause.OTHER

    def __init__(self) -> None:
        self.dropped: list[str] = []

    def wake(self) -> None: ...

    def flush(self) -> None: ...

    def acknowledge_now(self) -> None: ...
    def expect(self, size_bytes: int, timeout_s: float) -> None: ...
    def gather(self, for_s: float) -> None: ...

    def drop(self, reason: str, cause: CloseCause = CloseCause.OTHER) -> None:
        self.dropped.append(reason)

    def mark_established(self) -> None: ...

    async def keep_connected(self, owner: object) -> None:
        await asyncio.Event().wait()


class FakeOutbox:
    """An outbox that returns the records 1 to `records`."""

    has_backlog = False
    is_compressing = False
    traffic, sent_bytes = ("", 1.0), 0

    def __init__(self, records: int) -> None:
        self.waiting = deque(range(1, records + 1))
        self.acknowledged: list[int] = []
        self.sent_again: list[int] = []

    def online(self) -> None: ...

    def offline(self) -> None: ...

    def take(self) -> DeliveryEntry | None:
        if not self.waiting:
            return None
        number = self.waiting.popleft()
        batch = Batch(layout=LAYOUT, values=(number,), received_ns=0, epoch=1, seq=number)
        return DeliveryEntry(
            self,  # type: ignore[arg-type]  # a stand-in
            after=(1, number - 1),
            position=(1, number),
            batch=batch,
            stream="s",
            is_historical=False,
        )

    def acknowledge(self, entry: DeliveryEntry) -> None:
        self.acknowledged.append(entry.position[1])

    def requeue(self, entry: DeliveryEntry) -> None:
        self.sent_again.append(entry.position[1])


def uplink_with(outbox: FakeOutbox, *, payload: bytes = b"1", parts: int = 1, qos: int = 1) -> MqttUplink:
    route = Route(
        rule=0,
        messages=lambda batch, *, historical: [(b"t", payload)] * parts,
        qos=qos,
        retain=False,
        live_first=False,
    )
    connection = broker_connection(
        endpoint=FakeEndpoint(),
        session=ClientSession(Settings(client_id="gw", clean_start=True, keep_alive_s=0)),
        clock=FakeClock(),
    )
    uplink = mqtt_uplink(connection)
    uplink.connect_outboxes([[outbox]], lambda stream, layout: (route,))  # type: ignore[list-item]  # a stand-in
    return uplink


def receive(uplink: MqttUplink, data: bytes) -> list[bytes]:
    """Feed data from the broker to the uplink, and return the packets that it sends in response."""
    events = uplink.session.receive(data, now_ns())
    if events:
        uplink.link_events(events)
    out = packets(b"".join(uplink.session.to_send(now_ns())))
    deadline_ns = uplink.session.deadline_ns()
    if deadline_ns == 0:
        uplink.link_events(uplink.session.on_deadline(now_ns()))
        out += packets(b"".join(uplink.session.to_send(now_ns())))
    return out


def connect(uplink: MqttUplink, connack: bytes = CONNACK) -> list[bytes]:
    uplink.link_up()
    uplink.session.to_send(now_ns())
    return receive(uplink, connack)


def packets(data: bytes) -> list[bytes]:
    """Split data into packets (MQTT 5.0 section 2.1). Only lengths of one or two bytes are supported."""
    result = []
    while data:
        size = 2 + data[1] if data[1] < 0x80 else 3 + (data[1] & 0x7F | data[2] << 7)
        result.append(data[:size])
        data = data[size:]
    return result


def identifiers(sent: list[bytes], topic: bytes = b"t") -> list[int]:
    """Return the packet identifiers of the QoS 1 messages published on a topic or its alias."""
    packet_ids = []
    for packet in sent:
        if packet[0] & 0xF6 == 0x32:
            at = 2 if packet[1] < 0x80 else 3
            length = packet[at] << 8 | packet[at + 1]
            name = packet[at + 2 : at + 2 + length]
            if name in {topic, b""}:
                packet_ids.append(packet[at + 2 + length] << 8 | packet[at + 3 + length])
    return packet_ids


def puback(identifier: int, reason: int = 0) -> bytes:
    """Return a PUBACK packet (MQTT 5.0 section 3.4)."""
    return bytes((0x40, 3)) + identifier.to_bytes(2, "big") + bytes((reason,))
