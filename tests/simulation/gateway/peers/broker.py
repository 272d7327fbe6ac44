"""An MQTT 3.1.1 and 5 broker for one client, written independently of the gateway's session."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable

CONNECT, PUBLISH, SUBSCRIBE, UNSUBSCRIBE, PINGREQ, DISCONNECT = 1, 3, 8, 10, 12, 14
NOT_AUTHORIZED = b"\x87"


class BrokerConnection:
    """One connection. `on_message(topic, payload)` returns whether the broker accepts the message."""

    has_session = False
    is_retained = False  # the flag of the latest message
    packet_bytes_max = 0  # announced in MQTT 5, unless it is 0

    def __init__(self, writer: asyncio.StreamWriter, on_message: Callable[[str, bytes], bool]) -> None:
        self.writer, self._on_message = writer, on_message
        self._filters: list[re.Pattern[str]] = []
        self._properties = b""  # an empty list of properties in the client's version

    async def serve_packet(self, reader: asyncio.StreamReader) -> None:
        first, byte = await reader.readexactly(2)
        size, shift = byte & 127, 7
        while byte & 128:
            (byte,) = await reader.readexactly(1)
            size, shift = size | (byte & 127) << shift, shift + 7
        body, kind = await reader.readexactly(size), first >> 4
        if self.writer.is_closing():
            return
        if kind == CONNECT:
            self._properties = b"\0" if body[6] == 5 else b""
            limit = self._properties and self.packet_bytes_max
            properties = b"\x05\x27" + limit.to_bytes(4) if limit else self._properties
            self._send(0x20, bytes([self.has_session, 0]) + properties)
        elif kind == PUBLISH:
            self.is_retained = bool(first & 1)
            self._receive(body, has_number=bool(first & 6))
        elif kind in {SUBSCRIBE, UNSUBSCRIBE}:
            self._change_filters(kind, body)
        elif kind == PINGREQ:
            self._send(0xD0, b"")
        elif kind == DISCONNECT:
            self.writer.close()
        self.after_packet(kind, body)

    def after_packet(self, kind: int, body: bytes) -> None:
        """Let a subclass react to a packet."""

    def publish(self, topic: str, payload: bytes, *, retain: bool = False) -> bool:
        """Send a message with QoS 0 if the client has subscribed to it. Return whether it was sent."""
        if self.writer.is_closing() or not any(pattern.fullmatch(topic) for pattern in self._filters):
            return False
        self._send(0x30 | retain, len(topic).to_bytes(2) + topic.encode() + self._properties + payload)
        return True

    def _receive(self, body: bytes, *, has_number: bool) -> None:
        topic, rest = _split_text(body)
        number, payload = rest[: 2 * has_number], self._skip_properties(rest[2 * has_number :])
        if self._on_message(topic, payload):
            self.publish(topic, payload)
            if number:
                self._send(0x40, number)
        elif number and self._properties:
            self._send(0x40, number + NOT_AUTHORIZED)
        else:
            self.writer.close()

    def _change_filters(self, kind: int, body: bytes) -> None:
        rest, codes = self._skip_properties(body[2:]), b""
        while rest:
            text, rest = _split_text(rest)
            escaped = re.escape(text).replace(r"/\#", "(/.*)?")  # includes the parent (MQTT 5.0 §4.7.1.2)
            pattern = re.compile(escaped.replace(r"\+", "[^/]*").replace(r"\#", ".*"))
            self._filters = [other for other in self._filters if other != pattern]
            if kind == SUBSCRIBE:
                self._filters.append(pattern)
                codes, rest = codes + bytes([rest[0] & 3]), rest[1:]
            else:
                codes += self._properties
        self._send(kind + 1 << 4, body[:2] + self._properties + codes)

    def _skip_properties(self, data: bytes) -> bytes:
        if not self._properties:
            return data
        assert data[0] < 128, "properties of more than 127 bytes are not supported"
        return data[1 + data[0] :]

    def _send(self, first: int, body: bytes) -> None:
        head, size = [first], len(body)
        while size > 127:
            head.append(size & 127 | 128)
            size >>= 7
        self.writer.write(bytes([*head, size]) + body)


def _split_text(data: bytes) -> tuple[str, bytes]:
    end = 2 + int.from_bytes(data[:2])
    return data[2:end].decode(), data[end:]
