"""A subscriber with a recording driver, and a scripted broker with a queue and a window."""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque

from gateway.config.site import LinkSpec
from gateway.kit.mqtt.link import BrokerLink
from gateway.kit.mqtt.subscriber import Subscriber
from gateway.kit.mqtt.wire import packets
from gateway.kit.mqtt.wire.decode import decode, parse_fixed_header
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.terms import PacketType, Version
from tests.kit.recording_sink import FakeReceipt, RecordingSink
from tests.support.timeouts import scaled_timeout


class LoopClock:
    """The event loop's time, which may be virtual."""

    def monotonic_ns(self):
        return round(asyncio.get_running_loop().time() * 1e9)

    wall_ns = monotonic_ns


async def until(condition):
    async with asyncio.timeout(scaled_timeout(20)):
        while not condition():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.005)


def link_model(port, **keys):
    defaults = {
        "driver": "mqtt",
        "url": f"mqtt://127.0.0.1:{port}",
        "reconnect": {"min": "20ms", "max": "50ms"},
    }
    return BrokerLink.model_validate(defaults | keys)


class Driver:
    """Records the callbacks. Each read is committed after `commit_s`, or by the test if that is None."""

    def __init__(self, port, filters=("in/#",), *, state=None, commit_s=0.002, will=None, **keys):
        self.sink = RecordingSink()
        self.commit_s = commit_s
        self.deliveries, self.receipts, self.losses, self.unreadable = [], [], [], []
        self.subscriber = Subscriber(
            LinkSpec(name="sensors", driver="mqtt", model=link_model(port, **keys), path=(), gateway="gw"),
            filters,
            sink=self.sink,
            clock=LoopClock(),
            on_messages=self._on_messages,
            on_connected=lambda: None,
            on_lost=self.losses.append,
            on_unreadable=lambda *details: self.unreadable.append(details),
            will=will,
        )
        if state is not None:
            self.subscriber.set_state_dir(state)

    def _on_messages(self, deliveries):
        assert not self.sink.blocked
        if any(delivery.payload == b"crash" for delivery in deliveries):
            raise KeyError("bug")
        if any(delivery.payload == b"raise" for delivery in deliveries) and (
            error := self.__dict__.pop("error", None)
        ):
            raise error
        self.deliveries += deliveries
        self.receipts.append(receipt := FakeReceipt())
        if self.commit_s is not None:
            asyncio.get_running_loop().call_later(self.commit_s, receipt.commit)
        return [receipt]

    @property
    def payloads(self):
        return [delivery.payload for delivery in self.deliveries]

    def report(self):
        return self.subscriber.report((), points_read=0)

    async def __aenter__(self):
        self._task = asyncio.create_task(self.subscriber.run())
        await until(lambda: self.subscriber.is_subscribed or self.losses or self._task.done())
        if self._task.done():
            self._task.result()
        return self

    async def __aexit__(self, *_error):
        self._task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await self._task


class ScriptedBroker:
    """One session, whose queue is sent through a window of `window` unacknowledged messages."""

    def __init__(self, *, window=20, has_session=False, version=Version.V5, connack=NONE, grant=1):
        self.window, self.has_session, self.version = window, has_session, version
        self.connack, self.grant = connack, grant
        self.queue = deque()
        self.in_flight = {}
        self.received = []
        self.identifiers = (1,)
        self.puback_reason = 0  # None: publishes are not acknowledged
        self.writer = None
        self._next_id = 0

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        self.port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_error):
        self._server.close()
        await until(lambda: self.writer is None)

    def publish(self, *payloads, identifiers=None):
        properties = Properties(subscription_identifiers=identifiers or self.identifiers)
        self.queue.extend(
            (payload, properties if self.version is Version.V5 else NONE, False) for payload in payloads
        )
        self._send_queue()

    def of_type(self, kind):
        return [packet for packet in self.received if isinstance(packet, kind)]

    def send(self, packet):
        self.writer.write(encode(packet, self.version))

    def _send_queue(self):
        while self.writer is not None and self.queue and len(self.in_flight) < self.window:
            payload, properties, dup = self.queue.popleft()
            number = self._next_id = self._next_id % 65_535 + 1
            self.in_flight[number] = (payload, properties, True)
            self.send(
                packets.Publish(
                    topic="in/a", payload=payload, qos=1, dup=dup, packet_id=number, properties=properties
                )
            )

    async def _serve(self, reader, writer):
        data = b""
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while chunk := await reader.read(65_536):
                data += chunk
                while data and (sizes := parse_fixed_header(data, 0))[1] >= 0 and len(data) >= sum(sizes):
                    packet, data = (
                        decode(data[0], data[sizes[0] : sum(sizes)], self.version),
                        data[sum(sizes) :],
                    )
                    self._handle(packet, writer)
        self.writer = None
        self.queue.extendleft(reversed(self.in_flight.values()))
        self.in_flight.clear()

    def _handle(self, packet, writer):
        self.received.append(packet)
        match packet:
            case packets.Connect():
                self.writer = writer
                self.send(
                    packets.Connack(session_present=self.has_session, reason=0, properties=self.connack)
                )
                self.has_session = True
            case packets.Subscribe():
                self.identifiers = packet.properties.subscription_identifiers
                self.send(
                    packets.Suback(
                        packet_id=packet.packet_id, reasons=(self.grant,) * len(packet.subscriptions)
                    )
                )
            case packets.Pingreq():
                self.send(packets.Pingresp())
            case packets.Acknowledgement():
                del self.in_flight[packet.packet_id]
            case packets.Publish() if self.puback_reason is not None:
                self.send(
                    packets.Acknowledgement(
                        type=PacketType.PUBACK, packet_id=packet.packet_id, reason=self.puback_reason
                    )
                )
            case packets.Disconnect():
                writer.close()
                self.window = 0
        self._send_queue()
