"""An MQTT uplink, a network link of any speed and latency, and a customisable broker, in virtual time."""

from __future__ import annotations

import asyncio
import bisect
import contextlib
import struct
from collections import deque

from gateway.aio.endpoint import Endpoint, RestoredWhen
from gateway.aio.tasks.backoff import Backoff
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.uplink import Route
from gateway.uplink.rate_limiter import RateLimiter
from tests.support.virtual_time import now_ns
from tests.uplink.wiring import STATUS_EVERY_NS, broker_connection, mqtt_uplink

S = 1_000_000_000
NEXT_S = 1e-8  # separates ordered events: timers due at the same time may run in any order
SEGMENT_BYTES = 1_400  # TCP segment size: the unit in which data arrives


class Clock:
    def wall_ns(self):
        return now_ns()

    def monotonic_ns(self):
        return now_ns()

    def is_synchronised(self):
        return True


class Wire:
    """Both ends of one connection. Data queues for the link's bandwidth, then is delayed by its latency."""

    def __init__(self, pump, broker, line):
        self.pump, self.broker, self.line = pump, broker, line
        self.loop = asyncio.get_running_loop()
        self.free_s = self.loop.time()  # when the queued data has been transmitted
        self.arrives_s = self.responses_s = 0.0  # last arrival time in each direction
        self.sizes = deque()  # (transmission time, bytes)
        self.is_open = True
        self.is_read = True
        self.unread = b""
        self.version = 0
        self.buffer = b""

    def write(self, data):
        for at in range(0, len(data), SEGMENT_BYTES):
            segment = bytes(data[at : at + SEGMENT_BYTES])
            self.free_s = max(self.free_s, self.loop.time()) + len(segment) / self.line.bytes_per_s
            self.sizes.append((self.free_s, len(segment)))
            self.arrives_s = max(self.arrives_s + NEXT_S, self.free_s + self.line.latency_s)
            self.loop.call_at(self.arrives_s, self._arrive, segment)

    def _arrive(self, data):
        if self.is_open and not self.line.is_cut:
            self.broker.receive(self, data)

    def respond(self, data, after_s=0.0):
        """Send data from the broker to the client."""
        if after_s:
            self.loop.call_later(after_s, self.respond, data)
            return
        self.responses_s = max(self.responses_s + NEXT_S, self.loop.time() + self.line.latency_s)
        self.loop.call_at(self.responses_s, self._deliver_response, data)

    def _deliver_response(self, data):
        if self.is_open and not self.line.is_cut:
            self.unread += data
            self._read()

    def _read(self):
        if self.is_open and self.is_read and self.unread:
            data, self.unread = self.unread, b""
            self.pump.data_received(data)

    def pause_reading(self):
        self.is_read = False

    def resume_reading(self):
        self.is_read = True
        self._read()

    def hang_up(self):
        self.loop.call_later(self.line.latency_s + 1e-4, self._hung_up)  # after the last response

    def _hung_up(self):
        if not self.is_read:
            self.loop.call_later(1e-4, self._hung_up)  # after the unread data
        elif self.is_open:
            self.pump.eof_received()
            self.abort()

    def get_write_buffer_size(self):
        now = self.loop.time() + self.line.buffer_bytes / self.line.bytes_per_s
        left = 0
        while self.sizes and self.sizes[0][0] <= now:
            self.sizes.popleft()
        for at, size in self.sizes:
            left += min(size, int((at - now) * self.line.bytes_per_s) + 1)
        return left

    def set_write_buffer_limits(self, high, low): ...

    def get_extra_info(self, name):
        return None

    def close(self):
        self.abort()

    def abort(self):
        if self.is_open:
            self.is_open = False
            self.loop.call_soon(self.pump.connection_lost, None)


class NetworkLink:
    """A simulated network link that opens connections to a broker."""

    address, waiting_for = "broker:1883", "connection"

    def __init__(self, broker, *, bits_per_s=1e9, latency_s=0.001, buffer_bytes=0):
        """`buffer_bytes` is the buffer of a proxy that accepts data at once and forwards it at link speed."""
        self.broker, self.bytes_per_s, self.latency_s = broker, bits_per_s / 8, latency_s
        self.buffer_bytes = buffer_bytes
        self.is_cut = False
        self.opened = 0

    async def open(self, new_pump):
        await asyncio.sleep(2 * self.latency_s)
        if self.is_cut:
            raise OSError("host unreachable")
        self.opened += 1
        pump = new_pump()
        pump.connection_made(Wire(pump, self.broker, self))
        return pump

    def release(self): ...


class Broker:
    """A broker that accepts and acknowledges everything. Override methods to simulate quirks."""

    connack = b""  # properties, MQTT 5.0

    def __init__(self):
        self.messages = []  # (seconds since the first connection, topic, payload)
        self.connects = []
        self.subscribes = []  # the filters of each request
        self.started_s = None
        self.wire = None
        self.retained = {}

    def receive(self, wire, data):
        wire.buffer += data
        while len(wire.buffer) > 1:
            size, shift, at = 0, 0, 1
            while True:
                if at >= len(wire.buffer):
                    return
                byte = wire.buffer[at]
                size, shift, at = size | (byte & 127) << shift, shift + 7, at + 1
                if byte < 128:
                    break
            if len(wire.buffer) < at + size:
                return
            first, body = wire.buffer[0], wire.buffer[at : at + size]
            wire.buffer = wire.buffer[at + size :]
            self.packet(wire, first, body)

    def packet(self, wire, first, body):
        kind = first >> 4
        if kind == 1:
            wire.version = body[6]
            self.started_s = self.started_s or wire.loop.time()
            self.connects.append(body)
            code = self.connack_code(body)
            properties = bytes([len(self.connack)]) + self.connack if wire.version == 5 else b""
            wire.respond(bytes([0x20, 2 + len(properties), 0, code]) + properties)
            if code:
                wire.hang_up()
            self.wire = wire
        elif kind == 3:
            self.publish(wire, first, body)
        elif kind == 8:
            self.subscribe(wire, body)
        elif kind == 12:
            wire.respond(b"\xd0\0")

    def publish(self, wire, first, body):
        length = struct.unpack(">H", body[:2])[0]
        topic, body = body[2 : 2 + length].decode(), body[2 + length :]
        number, body = (body[:2], body[2:]) if first & 6 else (b"", body)
        if wire.version == 5:
            assert body[0] == 0, "a topic alias, though none is allowed"
            body = body[1:]
        if self.accepts(wire, topic, body):
            self.messages.append((wire.loop.time() - self.started_s, topic, body))
            if first & 1:
                self.retained[topic] = body
            if number:
                self.acknowledge(wire, number)

    def subscribe(self, wire, body):
        number, body = body[:2], body[3 if wire.version == 5 else 2 :]
        filters = []
        while body:
            length = struct.unpack(">H", body[:2])[0]
            filters.append(body[2 : 2 + length].decode())
            body = body[3 + length :]
        self.subscribes.append(filters)
        none = b"\0" if wire.version == 5 else b""
        wire.respond(bytes([0x90, 2 + len(none) + len(filters)]) + number + none + b"\1" * len(filters))

    def connack_code(self, connect):
        return 0

    def accepts(self, wire, topic, payload):
        return True

    def acknowledge(self, wire, number):
        wire.respond(b"\x40\2" + number)

    def send(self, topic, payload=b"1"):
        """Publish a message to the client."""
        none = b"\0" if self.wire.version == 5 else b""
        body = struct.pack(">H", len(topic)) + topic.encode() + none + payload
        self.wire.respond(bytes([0x30, len(body)]) + body)

    def values(self):
        """Return the received tag values by topic, in order of arrival."""
        by_topic = {}
        for _, topic, payload in self.messages:
            if topic.startswith("t/"):
                by_topic.setdefault(topic, []).append(int(payload.split()[0]))
        return by_topic

    def delivered_count(self):
        """Return the number of distinct values received."""
        return sum(len(set(numbers)) for numbers in self.values().values())


class Outbox:
    """A fake outbox of a publish rule, with values for several tags in rotation."""

    has_backlog = False
    is_compressing = False
    traffic, sent_bytes = ("", 1.0), 0

    def __init__(self, tags, size_bytes, *, stream="t", per_record=1):
        """`per_record` is the number of messages per record."""
        self.tags, self.size_bytes, self.stream, self.per_record = tags, size_bytes, stream, per_record
        self.waiting = deque()
        self.acknowledged = set()
        self.offered = self.sent_bytes = 0
        self.wake = lambda: None
        self.layout = Layout(device="d", scan="s", points=[Point(device="d", tag="t", type=ValueType.INT)])

    def offer(self, count):
        for _ in range(count):
            self.offered += 1
            self.waiting.append(self.offered)
        self.wake()

    def online(self):
        self.wake()

    def offline(self): ...

    def take(self):
        if not self.waiting:
            return None
        number = self.waiting.popleft()
        batch = Batch(layout=self.layout, values=(number,), received_ns=0, epoch=1, seq=number)
        return DeliveryEntry(
            self,
            after=(1, number - 1),
            position=(1, number),
            batch=batch,
            stream=self.stream,
            is_historical=False,
        )

    def acknowledge(self, entry):
        self.acknowledged.add(entry.position[1])

    def requeue(self, entry):
        bisect.insort(self.waiting, entry.position[1])

    def message(self, batch, *, historical):
        number = batch.seq
        topic = b"%s/%d" % (self.stream.encode(), number % self.tags)
        return [(topic, b"%d " % number + b"." * self.size_bytes)] * self.per_record


class Rig:
    """`async with Rig(broker) as rig:` runs an uplink, and `rig.outbox.offer(n)` queues records for it."""

    def __init__(
        self,
        broker,
        *,
        tags=100,
        size_bytes=90,
        per_record=1,
        version=Version.V311,
        in_flight=256,
        qos=1,
        retain=False,
        keep_alive_s=60,
        subscriptions=("c/+",),
        pace=None,
        filters_max=100,
        status_topic=b"status",
        status_every_ns=STATUS_EVERY_NS,
        password=lambda: None,
        password_ends_ns=None,
        refused=None,
        retain_interval_ns=0,
        hang_up_cause="",
        **line,
    ):
        self.broker = broker
        self.line = NetworkLink(broker, **line)
        self.outbox = Outbox(tags, size_bytes, per_record=per_record)
        self.alarms = Outbox(1, 90, stream="alarm")
        self.commands = []  # arrival times
        boxes = (self.alarms, self.outbox)
        routes = {
            box.stream: Route(rule=0, messages=box.message, qos=qos, retain=retain, live_first=False)
            for box in boxes
        }
        session = ClientSession(
            Settings(
                client_id="gw",
                username="u",
                version=version,
                clean_start=True,
                in_flight_max=in_flight,
                keep_alive_s=keep_alive_s,
                is_paced=True,
                silence_max_s=keep_alive_s / 2,
            )
        )
        backoff = Backoff(first_s=1, limit_s=60)
        connection = broker_connection(
            endpoint=Endpoint(
                "u", self.line, clock=Clock(), open_timeout_s=10, backoff=backoff, back=RestoredWhen.OWNER
            ),
            session=session,
            clock=Clock(),
            password=password,
        )
        self.uplink = mqtt_uplink(
            connection,
            subscriptions=[Subscription(filter=topic_filter, qos=1) for topic_filter in subscriptions],
            on_command=lambda uplink, message: self.commands.append(now_ns() / S),
            status_topic=status_topic,
            status_every_ns=status_every_ns,
            rate_limiter=pace or RateLimiter(),
            filters_max=filters_max,
            password_ends_ns=password_ends_ns,
            refused=refused,
            hang_up_cause=hang_up_cause,
            retain_interval_ns=retain_interval_ns,
        )
        self.uplink.connect_outboxes([[box] for box in boxes], lambda stream, layout: (routes[stream],))
        for box in boxes:
            box.wake = self.uplink.wake

    async def __aenter__(self):
        self.task = asyncio.get_running_loop().create_task(self.uplink.run())
        await asyncio.sleep(4 * self.line.latency_s + 0.5)
        return self

    async def __aexit__(self, *_):
        self.task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self.task

    async def until_delivered(self, limit_s):
        """Wait until all offered records are acknowledged, and return the seconds taken.

        Fail after `limit_s`.
        """
        start_ns = now_ns()
        while len(self.outbox.acknowledged) < self.outbox.offered:
            assert now_ns() - start_ns < limit_s * S, (
                f"{len(self.outbox.acknowledged)} of {self.outbox.offered} acknowledged in {limit_s} s,"
                f" {self.line.opened} connections"
            )
            await asyncio.sleep(0.1)
        return (now_ns() - start_ns) / S

    async def command_latency(self):
        """Send a command, and return its latency in seconds."""
        count, start_ns = len(self.commands), now_ns()
        self.broker.send("c/x")
        while len(self.commands) == count:
            assert now_ns() - start_ns < 60 * S, "the command was never received"
            await asyncio.sleep(0.01)
        return self.commands[-1] - start_ns / S
