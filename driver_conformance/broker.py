"""A minimal MQTT 3.1.1 broker for one client, which records the JSON messages that it receives."""

from __future__ import annotations

import asyncio
import json
import struct
from collections import defaultdict
from typing import Any, Final

_CONNECT, _PUBLISH, _SUBSCRIBE, _PINGREQ = 1, 3, 8, 12  # §2.2.1


class RecordingBroker:
    """A broker that records published messages.

    Pass `handle` to `listen`. `messages` holds the payloads by topic, in order.
    """

    def __init__(self) -> None:
        self.messages: Final[defaultdict[str, list[dict[str, Any]]]] = defaultdict(list)
        self._subscriber: asyncio.StreamWriter | None = None

    @property
    def has_subscriber(self) -> bool:
        """Whether the client has subscribed to a topic."""
        return self._subscriber is not None

    def publish(self, topic: str, message: dict[str, Any]) -> None:
        """Send a short message to the client with QoS 0."""
        assert self._subscriber is not None
        body = struct.pack(">H", len(topic)) + topic.encode() + json.dumps(message).encode()
        assert len(body) < 128  # so that the remaining length fits in one byte
        self._subscriber.write(bytes([_PUBLISH << 4, len(body)]) + body)

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection."""
        while True:
            header, body = await _read_packet(reader)
            kind = header >> 4
            if kind == _CONNECT:
                writer.write(b"\x20\x02\x00\x00")
            elif kind == _PUBLISH:
                end = 2 + int.from_bytes(body[:2])
                packet_id = body[end : end + 2] if header & 0b110 else b""
                self.messages[body[2:end].decode()].append(json.loads(body[end + len(packet_id) :]))
                if packet_id:
                    writer.write(b"\x40\x02" + packet_id)
            elif kind == _SUBSCRIBE:
                count = _count_filters(body[2:])
                writer.write(bytes([0x90, 2 + count]) + body[:2] + b"\x01" * count)
                self._subscriber = writer
            elif kind == _PINGREQ:
                writer.write(b"\xd0\x00")


async def _read_packet(reader: asyncio.StreamReader) -> tuple[int, bytes]:
    (header,) = await reader.readexactly(1)
    size = 0
    for shift in range(0, 28, 7):  # §2.2.3
        (byte,) = await reader.readexactly(1)
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            break
    return header, await reader.readexactly(size)


def _count_filters(payload: bytes) -> int:
    count = 0
    while payload:
        payload = payload[3 + int.from_bytes(payload[:2]) :]
        count += 1
    return count
