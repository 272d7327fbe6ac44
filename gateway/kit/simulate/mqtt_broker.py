"""A small in-memory MQTT broker, so that simulated devices need no other program.

It supports MQTT 3.1.1 and 5.0, QoS 0 and 1, retained messages and wills. It stores no sessions, does not
retransmit, forwards no properties and checks no passwords, so it is for simulations on loopback only.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
from collections.abc import AsyncIterator
from typing import Final

from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.kit.mqtt.wire import packets as p
from gateway.kit.mqtt.wire.decode import decode, parse_fixed_header
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.terms import PACKET_ID_MAX, PacketType, Version

_BUFFERED_MAX: Final = 16 << 20  # bytes of one packet, or waiting for one client, which is then disconnected


def _matches(topic_filter: str, topic: str) -> bool:
    """Return whether a Topic Filter matches a Topic Name (MQTT 5.0 §4.7)."""
    if topic.startswith("$") and topic_filter[0] in "+#":
        return False
    wanted, levels = topic_filter.split("/"), topic.split("/")
    if wanted[-1] == "#":
        wanted.pop()
        del levels[len(wanted) :]
    return len(wanted) == len(levels) and all(a in ("+", b) for a, b in zip(wanted, levels, strict=True))


class _Client:
    """One connection and its subscriptions."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self.writer: Final = writer
        self.version = Version.V5
        self.will: p.Will | None = None
        self.names: Final[dict[str, int]] = {}  # the QoS of each filter without a wildcard
        self.patterns: Final[dict[str, int]] = {}
        self._packet_id = 0

    def send(self, packet: p.Packet) -> None:
        if self.writer.transport.get_write_buffer_size() > _BUFFERED_MAX:
            self.writer.transport.abort()
        elif not self.writer.is_closing():
            self.writer.write(encode(packet, self.version))

    def deliver(self, message: p.Publish | p.Will, qos: int, *, retain: bool) -> None:
        qos = min(qos, message.qos)
        self._packet_id = self._packet_id % PACKET_ID_MAX + 1
        packet_id = self._packet_id if qos else 0
        self.send(
            p.Publish(
                topic=message.topic, payload=message.payload, qos=qos, retain=retain, packet_id=packet_id
            )
        )


class _Broker:
    """Routes messages between connections."""

    def __init__(self) -> None:
        self.clients: Final[dict[_Client, asyncio.Task[None] | None]] = {}
        self._retained: Final[dict[str, p.Publish | p.Will]] = {}

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection until it ends or violates the protocol."""
        client = _Client(writer)
        self.clients[client] = asyncio.current_task()
        try:
            with contextlib.suppress(OSError, asyncio.IncompleteReadError, RemoteProtocolError):
                while self._handle(client, await _read_packet(reader, client.version)):
                    pass
        finally:
            del self.clients[client]
            writer.close()
            if client.will is not None:
                self._route(client.will)

    def _handle(self, client: _Client, packet: p.Packet) -> bool:
        """Respond to a packet, and return whether the connection stays open."""
        match packet:
            case p.Connect():
                client.version, client.will = packet.version, packet.will
                properties = Properties(maximum_qos=1) if packet.version is Version.V5 else NONE
                client.send(p.Connack(session_present=False, reason=0, properties=properties))
            case p.Publish(qos=0 | 1):
                self._route(packet)
                if packet.qos:
                    client.send(p.Acknowledgement(type=PacketType.PUBACK, packet_id=packet.packet_id))
            case p.Subscribe():
                self._subscribe(client, packet)
            case p.Unsubscribe():
                for topic_filter in packet.filters:
                    client.names.pop(topic_filter, None)
                    client.patterns.pop(topic_filter, None)
                reasons = (0,) * len(packet.filters) if client.version is Version.V5 else ()
                client.send(p.Unsuback(packet_id=packet.packet_id, reasons=reasons))
            case p.Pingreq():
                client.send(p.Pingresp())
            case p.Acknowledgement():
                pass
            case p.Disconnect(reason=0):
                client.will = None
                return False
            case _:
                return False
        return True

    def _subscribe(self, client: _Client, packet: p.Subscribe) -> None:
        granted = [(item.filter, min(item.qos, 1)) for item in packet.subscriptions]
        client.send(p.Suback(packet_id=packet.packet_id, reasons=tuple([qos for _, qos in granted])))
        for topic_filter, qos in granted:
            if "+" in topic_filter or "#" in topic_filter:
                client.patterns[topic_filter] = qos
                topics = [topic for topic in self._retained if _matches(topic_filter, topic)]
            else:
                client.names[topic_filter] = qos
                topics = [topic_filter] if topic_filter in self._retained else []
            for topic in topics:
                client.deliver(self._retained[topic], qos, retain=True)

    def _route(self, message: p.Publish | p.Will) -> None:
        topic = message.topic
        if message.retain and message.payload:
            self._retained[topic] = message
        elif message.retain:
            self._retained.pop(topic, None)
        for client in self.clients:
            granted = [qos for pattern, qos in client.patterns.items() if _matches(pattern, topic)]
            if (qos := max([client.names.get(topic, -1), *granted])) >= 0:
                client.deliver(message, qos, retain=False)


async def _read_packet(reader: asyncio.StreamReader, version: Version) -> p.Packet:
    header = await reader.readexactly(2)
    while (size := parse_fixed_header(header, 0)[1]) < 0:
        header += await reader.readexactly(1)
    if size > _BUFFERED_MAX:
        raise RemoteProtocolError(f"found a packet of {size} bytes, expected at most {_BUFFERED_MAX}")
    return decode(header[0], await reader.readexactly(size), version)


@contextlib.asynccontextmanager
async def local_broker(host: str, port: int) -> AsyncIterator[bool]:
    """Run a broker at a loopback address, unless the port is in use. Yields whether it was started.

    Raises `LinkError` if the address cannot be bound for another reason.
    """
    broker, server = _Broker(), None
    try:
        server = await asyncio.start_server(broker.serve, "127.0.0.1" if host == "localhost" else host, port)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise LinkError(f"cannot listen on {host}:{port}: {error.strerror}") from error
    try:
        yield server is not None
    finally:
        if server is not None:
            server.close()
            tasks = [task for task in broker.clients.values() if task is not None]
            for client in broker.clients:
                client.writer.transport.abort()
            await asyncio.gather(*tasks)
