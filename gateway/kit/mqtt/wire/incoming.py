"""Handles incoming publishes: topic aliases, QoS 2 deduplication and ordered acknowledgements."""

from __future__ import annotations

import struct
from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from gateway.core.errors import LocalProtocolError
from gateway.kit.mqtt.wire import encode
from gateway.kit.mqtt.wire.events import Event, Message
from gateway.kit.mqtt.wire.fields import MqttProtocolError, protocol_error
from gateway.kit.mqtt.wire.packets import Acknowledgement, Publish
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.reasons import FAILURE, ReasonCode
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import PacketType, Version

_PUBACK: Final = struct.Struct(">HH").pack  # the fixed header and the packet identifier (§3.4)
_KNOWN_PROPERTIES: Final = 64
# the first byte of a PUBLISH → QoS, RETAIN and DUP
_PLAIN_FLAGS: Final = {
    first: (first >> 1 & 1, bool(first & 1), bool(first & 8)) for first in b"\x30\x31\x32\x33\x3a\x3b"
}
_REPLY: Final = {1: PacketType.PUBACK, 2: PacketType.PUBREC}


class _Lane:
    """Unacknowledged messages of one QoS. PUBACK and PUBREC are sent in the order of arrival (§4.6)."""

    __slots__ = ("decided", "held", "order")

    def __init__(self) -> None:
        # received on this connection, not yet acknowledged
        self.order: Final[OrderedDict[int, None]] = OrderedDict()
        self.held: Final[dict[int, Message]] = {}  # delivered to the caller, not yet acknowledged
        self.decided: Final[dict[int, int]] = {}  # the caller's reason codes, waiting for earlier messages

    def clear(self) -> None:
        self.order.clear()
        self.held.clear()
        self.decided.clear()


class Incoming:
    """The state of incoming publishes. QoS 2 state lasts for the session, the rest for one connection.

    Bounded by `Settings.receive_maximum` and `receive_overrun_max` in 5.0, and by the 65,535 packet
    identifiers in 3.1.1.
    """

    __slots__ = (
        "_aliases",
        "_known_properties",
        "_lanes",
        "_on_this_link",
        "_out",
        "_received",
        "_settings",
        "version",
    )

    def __init__(self, settings: Settings, *, out: list[bytes]) -> None:
        self.version = settings.version  # of the current connection
        self._settings: Final = settings
        self._out: Final = out
        self._lanes: Final = {1: _Lane(), 2: _Lane()}
        self._received: Final[set[int]] = set()  # QoS 2: PUBREC sent, PUBREL not yet received
        self._on_this_link: Final[set[int]] = set()  # QoS 2 that count against our Receive Maximum
        self._aliases: Final[dict[int, str]] = {}
        self._known_properties: Final[dict[bytes, Properties]] = {}  # by their encoding, with its length

    @property
    def is_unacknowledged(self) -> bool:
        """Whether a received message still occupies the server's window."""
        return bool(self._lanes[1].order or self._on_this_link)

    def open(self, *, session_present: bool) -> None:
        """Start a connection, discarding QoS 2 state if the server has no session."""
        if not session_present:
            self._lanes[2].clear()
            self._received.clear()

    def close(self) -> None:
        """Reset the connection's state. The server redelivers QoS 1 messages, and QoS 2 exchanges resume."""
        self._aliases.clear()
        self._on_this_link.clear()
        self._lanes[1].clear()
        self._lanes[2].order.clear()

    def publish(self, packet: Publish, *, held_ns: int, skipped_bytes: int = 0) -> Message | None:
        """Handle a PUBLISH and return its message, or None for a QoS 2 duplicate (MQTT 5.0 §4.3.3)."""
        topic = self._topic(packet)
        if packet.qos:
            lane, packet_id = self._lanes[packet.qos], packet.packet_id
            if packet.qos == 1 and packet_id in lane.held:
                raise protocol_error(
                    "PUBLISH (MQTT 5.0 section 2.2.1)",
                    found=f"packet identifier {packet_id} again",
                    expected="a different one until PUBACK has been sent",
                )
            if packet.qos == 2:
                self._on_this_link.add(packet_id)
            lane.order[packet_id] = None
            self._check_receive_maximum()
            if packet.qos == 2 and (packet_id in self._received or packet_id in lane.held):
                self._send_acknowledgements(2)
                return None
        message = Message(
            topic=topic,
            payload=packet.payload,
            qos=packet.qos,
            retain=packet.retain,
            dup=packet.dup,
            packet_id=packet.packet_id,
            properties=packet.properties,
            skipped_bytes=skipped_bytes,
            held_ns=held_ns,
        )
        if packet.qos:
            lane.held[packet_id] = message
        return message

    def read_plain(self, data: bytes, position: int, events: list[Event]) -> int:
        """Handle consecutive PUBLISH packets of the usual form, and return the position after them.

        This is a fast path for QoS 0 and 1 with properties that `remember` has seen. It stops at anything
        else, and at any error, which the ordinary decoder then reports.
        """
        settings, lane, known = self._settings, self._lanes[1], self._known_properties
        order, held, end = lane.order, lane.held, len(data)
        is_v5, size_max = self.version is Version.V5, settings.maximum_packet_size
        room = settings.receive_maximum + settings.receive_overrun_max - len(self._on_this_link)
        while end - position > 4 and (flags := _PLAIN_FLAGS.get(data[position])) is not None:
            length, at = data[position + 1], position + 2
            if length > 127:
                if not 0 < data[at] < 128:
                    break
                length, at = length & 127 | data[at] << 7, at + 1
            stop = at + length
            qos, retain, dup = flags
            topic_end = at + 2 + (data[at] << 8 | data[at + 1])
            body = topic_end + 2 * qos
            if stop > end or stop - position > size_max or body + is_v5 > stop:
                break
            try:
                topic = data[at + 2 : topic_end].decode()
            except UnicodeDecodeError:
                break
            if not topic or "+" in topic or "#" in topic or "\0" in topic:
                break
            properties: Properties | None = NONE
            if is_v5:
                at, body = body, body + 1 + data[body]
                properties = known.get(data[at:body])
            packet_id = data[topic_end] << 8 | data[topic_end + 1] if qos else 0
            if (
                properties is None
                or body > stop
                or (qos and (not packet_id or packet_id in held or len(order) >= room))
            ):
                break
            message = Message(topic, data[body:stop], qos, retain, dup, packet_id, properties)
            if qos:
                order[packet_id], held[packet_id] = None, message
            events.append(message)
            position = stop
        return position

    def remember(self, packet: Publish, body: bytes) -> None:
        """Let `read_plain` reuse a decoded packet's properties. `body` follows the Remaining Length."""
        start = 2 + int.from_bytes(body[:2]) + (2 if packet.qos else 0)
        if self.version is Version.V5 and body[start] < 128 and packet.properties.topic_alias is None:
            if len(self._known_properties) >= _KNOWN_PROPERTIES:
                self._known_properties.clear()
            self._known_properties[body[start : start + 1 + body[start]]] = packet.properties

    def acknowledge(self, message: Message, reason: int) -> bool:
        """Queue the acknowledgement of a message. Return False if the message is no longer pending."""
        if not message.qos:
            return True
        lane = self._lanes[message.qos]
        if lane.held.get(message.packet_id) is not message:
            return False
        if message.packet_id in lane.decided:
            raise LocalProtocolError(
                f"message on {message.topic}: found a second acknowledgement, expected one"
            )
        lane.decided[message.packet_id] = reason if self.version is Version.V5 else 0
        self._send_acknowledgements(message.qos)
        return True

    def acknowledge_all(self, messages: Iterable[Message]) -> None:
        """Queue a positive acknowledgement of each message that is still pending."""
        lane, append = self._lanes[1], self._out.append
        order, held = lane.order, lane.held
        for message in messages:
            packet_id = message.packet_id
            if held.get(packet_id) is message and not lane.decided and next(iter(order)) == packet_id:
                del order[packet_id], held[packet_id]
                append(_PUBACK(0x4002, packet_id))
            else:
                self.acknowledge(message, ReasonCode.SUCCESS)

    def pubrel(self, packet: Acknowledgement) -> bool:
        """Handle PUBREL and free the identifier. Return False if it was not in use (MQTT 5.0 §4.3.3)."""
        if packet.packet_id in self._lanes[2].held:
            raise protocol_error(
                "PUBREL (MQTT 5.0 section 4.3.3)",
                found=f"PUBREL for packet identifier {packet.packet_id} before our PUBREC",
                expected="it after PUBREC",
            )
        is_known = packet.packet_id in self._received
        self._received.discard(packet.packet_id)
        self._on_this_link.discard(packet.packet_id)
        reason = 0
        if not is_known and self.version is Version.V5:
            reason = ReasonCode.PACKET_IDENTIFIER_NOT_FOUND
        self._reply(PacketType.PUBCOMP, packet.packet_id, reason)
        return is_known

    def _send_acknowledgements(self, qos: int) -> None:
        """Send acknowledgements in order, up to the first message that the caller has not acknowledged."""
        lane = self._lanes[qos]
        while lane.order:
            packet_id = next(iter(lane.order))
            if packet_id in lane.decided:
                reason = lane.decided.pop(packet_id)
                del lane.held[packet_id]
            elif qos == 2 and packet_id in self._received:
                reason = 0
            else:
                return
            del lane.order[packet_id]
            self._reply(_REPLY[qos], packet_id, reason)
            if qos == 2 and reason < FAILURE:
                self._received.add(packet_id)
            else:
                self._on_this_link.discard(packet_id)

    def _reply(self, packet_type: PacketType, packet_id: int, reason: int) -> None:
        reply = Acknowledgement(type=packet_type, packet_id=packet_id, reason=reason)
        self._out.append(encode.acknowledgement(reply, self.version))

    def _check_receive_maximum(self) -> None:
        if self.version is Version.V311:
            return
        waiting = len(self._lanes[1].order) + len(self._on_this_link)
        if waiting > self._settings.receive_maximum + self._settings.receive_overrun_max:
            raise MqttProtocolError(
                "PUBLISH (MQTT 5.0 section 3.3.4)",
                found=f"{waiting} unacknowledged QoS 1 and 2 messages",
                expected=f"at most our Receive Maximum {self._settings.receive_maximum}, and"
                f" {self._settings.receive_overrun_max} more for servers that miscount",
                reason=ReasonCode.RECEIVE_MAXIMUM_EXCEEDED,
            )

    def _topic(self, packet: Publish) -> str:
        """Return the packet's topic, resolving topic aliases (MQTT 5.0 §3.3.2.3.4)."""
        alias = packet.properties.topic_alias
        if alias is None:
            return packet.topic
        context = "PUBLISH, topic alias (MQTT 5.0 section 3.3.2.3.4)"
        if alias > self._settings.topic_alias_maximum:
            raise MqttProtocolError(
                context,
                found=str(alias),
                expected=f"at most our Topic Alias Maximum {self._settings.topic_alias_maximum}",
                reason=ReasonCode.TOPIC_ALIAS_INVALID,
            )
        if packet.topic:
            self._aliases[alias] = packet.topic
        elif alias not in self._aliases:
            raise protocol_error(
                context, found=f"{alias} without a topic", expected="a topic on the first use of an alias"
            )
        return self._aliases[alias]
