"""A Sparkplug uplink against a scripted broker, in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Iterable
from itertools import count

from gateway.aio.endpoint import Endpoint, RestoredWhen
from gateway.aio.tasks.backoff import Backoff
from gateway.core.batch import Batch, BatchCause
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.packets import Connack, Connect, Packet, Pingreq, Publish, Suback, Subscribe
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import PACKET_BYTES_MAX, Version
from gateway.kit.sparkplug.wire.columns import BirthRow
from gateway.kit.sparkplug.wire.node import EdgeNode, NodeMetrics
from gateway.kit.sparkplug.wire.payload import decode_payload
from gateway.kit.sparkplug.wire.topics import Address
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.uplink.rate_limiter import RateLimiter
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from gateway.uplink.sparkplug.settings import SparkplugSettings
from gateway.uplink.sparkplug.uplink import NodeStorage, SparkplugUplink
from tests.kit.mqtt.wire.script import packets_in
from tests.support.virtual_time import now_ns
from tests.uplink.mqtt.flow_rig import FakeClock, FakeEndpoint
from tests.uplink.mqtt.simulated import Broker, Clock, NetworkLink
from tests.uplink.rejected_store import rejected_store
from tests.uplink.wiring import broker_connection, uplink_ports


def layout(device: str) -> Layout:
    points = [Point(device=device, tag=tag, type=ValueType.STRING) for tag in ("a", "b")]
    return Layout(device=device, scan="s", points=points)


PUMP, VALVE = layout("pump"), layout("valve")


class FakePlant:
    """A fake plant with two devices whose state the test controls."""

    def __init__(self) -> None:
        self.gone: set[str] = set()
        self.silent: set[str] = set()
        self.calculated: set[Layout] = set()
        self.at = (1, 0)
        self.value = "now"
        self.backlog = 0

    def current_values(self, layout: Layout) -> Iterable[BirthRow]:
        return [BirthRow(column, self.value, 0, 1) for column in range(len(layout))]

    def position(self) -> tuple[int, int]:
        return self.at

    def is_unreachable(self, device: str) -> bool:
        return device in self.gone

    def has_responded(self, device: str) -> bool:
        return device not in self.silent

    def is_calculated(self, layout: Layout) -> bool:
        return layout in self.calculated

    def node_metrics(self) -> NodeMetrics:
        return {"Gateway/Backlog": self.backlog}


class FakeOutbox:
    """An outbox that returns the records that a test queues."""

    def __init__(self) -> None:
        self.waiting: deque[tuple[Batch, bool]] = deque()
        self.acknowledged: list[int] = []
        self.resent: list[int] = []
        self.is_online = False
        self.has_backlog = False
        self.traffic, self.sent_bytes = ("", 1.0), 0

    def put(
        self,
        seq: int,
        *,
        of: Layout = PUMP,
        text: str = "x",
        quality: int = 0,
        stored: bool = False,
        cause: BatchCause = BatchCause.CYCLIC,
    ) -> None:
        batch = Batch(
            layout=of, values=(text, text), received_ns=1, epoch=1, seq=seq, quality=quality, cause=cause
        )
        self.waiting.append((batch, stored))

    def online(self) -> None:
        self.is_online = True

    def offline(self) -> None:
        self.is_online = False

    def take(self) -> DeliveryEntry | None:
        if not self.waiting:
            return None
        batch, is_stored = self.waiting.popleft()
        position = (1, batch.seq)
        return DeliveryEntry(
            self,  # type: ignore[arg-type]  # a stand-in
            after=(1, batch.seq - 1),
            position=position,
            batch=batch,
            stream="s",
            is_historical=is_stored,
        )

    def live_batches(self) -> list[Batch]:
        return [batch for batch, is_stored in self.waiting if not is_stored]

    def hold(self, entry: DeliveryEntry) -> None: ...

    def acknowledge(self, entry: DeliveryEntry) -> None:
        self.acknowledged.append(entry.position[1])

    def requeue(self, entry: DeliveryEntry) -> None:
        self.resent.append(entry.position[1])


class RecordedCommands(list):
    """Collects the commands that the node receives."""

    failures = 0

    def on_command(self, requests, _message):
        self.extend(requests)


class UplinkRig:
    """An uplink and the broker's side of its connection."""

    def __init__(
        self,
        *,
        primary_host: str | None = None,
        in_flight_max: int = 3,
        pace: RateLimiter | None = None,
        store: DeadDeviceStore | None = None,
    ) -> None:
        self.endpoint = FakeEndpoint()
        self.plant = FakePlant()
        self.outbox = FakeOutbox()
        self.numbers = iter(range(256))
        self.commands = RecordedCommands()
        session = ClientSession(Settings(client_id="n", clean_start=True, keep_alive_s=0))
        self.uplink = SparkplugUplink(
            broker_connection(endpoint=self.endpoint, session=session, clock=FakeClock()),
            SparkplugSettings(
                in_flight_max=in_flight_max,
                packet_bytes_max=PACKET_BYTES_MAX,
                rate_limiter=pace,
                hold_ns=0,
                has_more_brokers=False,
                needs_echo=False,
            ),
            uplink_ports(),
            node=EdgeNode(Address("g", "n"), primary_host=primary_host, layouts={}),
            plant=self.plant,
            commands=self.commands,
            storage=NodeStorage(
                next_bd_seq=lambda: next(self.numbers),
                dead_devices=store,
                sent_records=None,
                echo_history=None,
            ),
            pair=None,
            broker=lambda: "",
        )
        self.uplink.connect_outboxes([[self.outbox]], {PUMP: (0, 1), VALVE: (0, 1)})  # type: ignore[list-item]  # a stand-in

    def out(self) -> list[Packet]:
        """Return the packets that the broker receives now."""
        packets = packets_in(b"".join(self.uplink.session.to_send(now_ns())), Version.V5)
        events = self.uplink.session.sent(now_ns())
        if events:
            self.uplink.link_events(events)
            packets += packets_in(b"".join(self.uplink.session.to_send(now_ns())), Version.V5)
        return packets

    def receive(self, *packets: Packet) -> list[Packet]:
        """Feed packets from the broker to the uplink, and return the packets that it sends in response."""
        data = b"".join(encode(packet, Version.V5) for packet in packets)
        events = self.uplink.session.receive(data, now_ns())
        if events:
            self.uplink.link_events(events)
        return self.out()

    def connect(self, properties: Properties = NONE) -> list[Packet]:
        """Connect and subscribe, and return what follows: the births, unless the node must wait."""
        self.uplink.link_up()
        (self.connected,) = self.out()
        assert isinstance(self.connected, Connect)
        (subscribe,) = self.receive(Connack(session_present=False, reason=0, properties=properties))
        assert isinstance(subscribe, Subscribe)
        results = (1,) * len(subscribe.subscriptions)
        return self.receive(Suback(packet_id=subscribe.packet_id, reasons=results))

    def send(self) -> list[Packet]:
        """Wake the uplink and return the packets that it sends."""
        self.uplink._sender.send()
        return self.out()

    def lose(self) -> None:
        self.uplink.link_down("")
        self.uplink.session.lost(now_ns())


def summarise(packets: Iterable[Packet]) -> list[str]:
    """Summarise each packet as text, such as `DDATA pump x`."""
    summaries = []
    for packet in packets:
        if isinstance(packet, Publish):
            kind, _node, *device = packet.topic.split("/")[2:]
            metrics = decode_payload(packet.payload).metrics
            flag = " old" if metrics and metrics[0].is_historical else ""
            value = f" {metrics[0].string_value}" if kind == "DDATA" else ""
            summaries.append(" ".join((kind, *device)) + value + flag)
        else:
            summaries.append("PINGREQ" if isinstance(packet, Pingreq) else type(packet).__name__)
    return summaries


class DroppingBroker(Broker):
    """A broker that silently drops topics with a forbidden prefix, and echoes the others if subscribed."""

    def __init__(self, *forbidden, delay_s=0.0):
        super().__init__()
        self.forbidden, self.delay_s, self._filters = forbidden, delay_s, set()

    def packet(self, wire, first, body):
        requests = len(self.subscribes)
        super().packet(wire, first, body)
        self._filters.update(*self.subscribes[requests:])
        if first >> 4 == 1:
            self._filters.clear()
        elif first >> 4 == 10:  # UNSUBSCRIBE of one filter, in MQTT 3.1.1
            self._filters.remove(body[4:].decode())
            wire.respond(b"\xb0\2" + body[:2])

    def accepts(self, wire, topic, payload):
        if topic.startswith(self.forbidden):
            return False
        if any(topic.startswith(name.removesuffix("+")) for name in self._filters):
            body = len(topic).to_bytes(2) + topic.encode() + payload
            size = [len(body)] if len(body) < 128 else [len(body) & 127 | 128, len(body) >> 7]
            wire.respond(bytes([0x30, *size]) + body, self.delay_s)
        return True


PUMP_DATA, VALVE_DATA = "spBv1.0/g/DDATA/n/pump", "spBv1.0/g/DDATA/n/valve"


class Journal(FakeOutbox):
    def requeue(self, entry):
        self.waiting.append((entry.batch, True))


@contextlib.asynccontextmanager
async def node(
    path,
    broker,
    packet_bytes_max=100_000,
    link=None,
    *,
    hold_ns=0,
    needs_echo=False,
    echo_history=None,
    **ports,
):
    async with rejected_store(path) as store:
        backoff, outbox = Backoff(first_s=1, limit_s=60), Journal()
        connection = broker_connection(
            endpoint=Endpoint(
                "u",
                NetworkLink(broker, **(link or {})),
                clock=Clock(),
                open_timeout_s=10,
                backoff=backoff,
                back=RestoredWhen.OWNER,
            ),
            session=ClientSession(Settings(client_id="n", version=Version.V311, clean_start=True)),
            clock=Clock(),
        )
        uplink = SparkplugUplink(
            connection,
            SparkplugSettings(
                in_flight_max=10,
                packet_bytes_max=packet_bytes_max,
                rate_limiter=None,
                hold_ns=hold_ns,
                has_more_brokers=False,
                needs_echo=needs_echo,
            ),
            uplink_ports(store, **ports),
            node=EdgeNode(Address("g", "n"), primary_host=None, layouts={}),
            plant=FakePlant(),
            commands=RecordedCommands(),
            storage=NodeStorage(
                next_bd_seq=count().__next__, dead_devices=None, sent_records=None, echo_history=echo_history
            ),
            pair=None,
            broker=lambda: "",
        )
        uplink.connect_outboxes([[outbox]], {PUMP: (0, 1), VALVE: (0, 1)})
        store.attach(uplink.wake, {})
        task = asyncio.ensure_future(uplink.run())
        try:
            yield uplink, outbox, store
        finally:
            task.cancel()
            await asyncio.wait([task])


def has_received(broker, topic, text):
    return any(name == topic and text.encode() in payload for _, name, payload in broker.messages)
