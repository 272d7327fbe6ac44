"""Encodes new publishes, with packet identifiers and topic aliases, within the send window.

`publish_block` is the hot path: each message adds one dict entry and four byte strings to the output list,
which is joined once per write.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from itertools import count
from struct import Struct
from typing import Final, TypeAlias

from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from gateway.kit.mqtt.wire import topics
from gateway.kit.mqtt.wire.events import Event, Rejected, TooLarge
from gateway.kit.mqtt.wire.fields import varint
from gateway.kit.mqtt.wire.properties import Carrier, decode_block
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.settings import IN_FLIGHT_MAX, Settings
from gateway.kit.mqtt.wire.terms import PACKET_BYTES_MAX, PACKET_ID_MAX, VARINT_MAX, Version

TOPIC_CACHE_MAX: Final = 65_536  # size of the cache of validated topic names; not an MQTT limit
PROPERTIES_CACHE_MAX: Final = 1_024  # size of the cache of validated property blocks; not an MQTT limit
FIXED_BYTES_MAX: Final = 2 + 2 + 4 + 3  # topic length, packet identifier, property length, alias property

_SHORT_BYTES_MAX: Final = 0x3FFF - FIXED_BYTES_MAX  # topic and payload with a two-byte Remaining Length

# The first byte, a Remaining Length of one or two bytes, and the length of the topic.
_SHORT_HEAD: Final = Struct(">BBH").pack
_LONG_HEAD: Final = Struct(">BBBH").pack
_ID: Final = Struct(">H").pack
_ID_WITHOUT_PROPERTIES: Final = Struct(">Hx").pack
_ID_WITH_ALIAS: Final = Struct(">H4p").pack  # `p` writes the length before the property

REPEATED: Final = object()
"""The token of a repeated publish whose original token has already been returned."""

PendingPublish: TypeAlias = tuple[object, int, bytes, bytes, bytes, int]
"""A publish kept for retransmission: token, first byte, topic, properties, payload, sequence number."""


class Publisher:
    """Accepts and encodes publishes. The subclass `Outgoing` tracks them until they are acknowledged."""

    __slots__ = (
        "_aliases_left",
        "_checked_properties",
        "_events",
        "_fast_path_bytes",
        "_in_flight_max",
        "_is_v5",
        "_limit",
        "_next_alias",
        "_next_id",
        "_order",
        "_out",
        "_packet_bytes_max",
        "_permitted",
        "_qos_2",
        "_qos_2_max",
        "_seen_once",
        "_topics",
        "in_flight",
        "refusals",
        "reserved",
        "unsent",
    )

    def __init__(self, settings: Settings, *, out: list[bytes], events: list[Event]) -> None:
        self.use_version(settings)
        self._in_flight_max: Final = settings.in_flight_max
        self._qos_2: Final[set[int]] = set()  # identifiers of QoS 2 publishes in flight
        self._out = out  # output buffer shared with the session
        self._events: Final = events  # rejection events for the session to return
        self.in_flight: Final[
            dict[int, PendingPublish]
        ] = {}  # packet identifier → publish, in the order first sent
        # identifiers used by requests or unsafe to reuse in this session
        self.reserved: Final[set[int]] = set()
        self.unsent: Final[list[object]] = []  # tokens of QoS 0 publishes still in the output buffer
        self.refusals: deque[PendingPublish] = deque(maxlen=0)  # see `ClientSession.record_rejections`
        self._order: Final = count()
        self._checked_properties: Final[set[bytes]] = set()
        self._next_id = 1
        self._permitted: frozenset[int] = frozenset()  # valid first bytes; none without a connection
        self._topics: dict[bytes, bytes] = {}  # validated topic → its alias property, or empty
        self._seen_once: Final[set[bytes]] = set()
        self._aliases_left = 0
        self._next_alias = 1
        self._packet_bytes_max = PACKET_BYTES_MAX
        self._fast_path_bytes = 0
        self._limit = 0  # send window; pending retransmissions count as in flight

    def use_version(self, settings: Settings) -> None:
        """Encode for `settings.version`, also the publishes that are resent. Call it between connections."""
        self._is_v5 = settings.version is Version.V5
        self._qos_2_max = IN_FLIGHT_MAX if self._is_v5 else settings.qos_2_in_flight_max

    @property
    def quota(self) -> int:
        """The number of further QoS 1 and 2 publishes that can be accepted now (MQTT 5.0 §4.9)."""
        return max(0, self._limit - len(self.in_flight))

    def publish(
        self, topic: bytes, payload: bytes, *, qos: int, retain: bool, token: object, properties: bytes = b""
    ) -> bool:
        """Queue one message and return whether it was accepted. See `ClientSession.publish`."""
        first = 0x30 | qos << 1 | retain
        if (
            first not in self._permitted
            or len(topic) + len(payload) + len(properties) > self._fast_path_bytes
            or (properties and properties not in self._checked_properties)
        ):
            return self._publish_slow_path(topic, payload, first=first, token=token, properties=properties)
        in_flight = self.in_flight
        if (len(in_flight) >= self._limit) if qos else (len(self.unsent) >= self._in_flight_max):
            return False
        if qos == 2 and len(self._qos_2) >= self._qos_2_max:
            return False
        alias = self._topics.get(topic)
        name = b"" if alias else topic  # the first publish with an alias still names the topic
        if alias is None:
            alias = self._cache_topic(topic)
        field = len(name).to_bytes(2, "big") + name
        length = len(alias) + len(properties)
        if qos:
            packet_id = self._next_id
            while packet_id in in_flight or packet_id in self.reserved:
                packet_id = packet_id % PACKET_ID_MAX + 1
            self._next_id = packet_id % PACKET_ID_MAX + 1
            in_flight[packet_id] = (token, first, topic, properties, payload, next(self._order))
            if qos == 2:
                self._qos_2.add(packet_id)
            middle = _ID(packet_id)
        else:
            self.unsent.append(token)
            middle = b""
        if self._is_v5:
            middle += varint(length)
        remaining = len(field) + len(middle) + length + len(payload)
        self._out += (bytes((first,)) + varint(remaining), field, middle, alias, properties, payload)
        return True

    def publish_block(
        self,
        messages: Iterable[tuple[bytes, bytes]],
        *,
        qos: int,
        retain: bool,
        token: object,
        size_bytes_max: int,
        tokens: Sequence[object] = (),
    ) -> tuple[int, int]:
        """Queue messages like `publish`, until one is declined or `size_bytes_max` is reached.

        Return the number queued and the total size of their topics and payloads. `tokens`, if given, has a
        token for each message, and replaces `token`.
        """
        first = 0x30 | qos << 1 | retain
        is_fast = qos == 1 and first in self._permitted
        free_slots = self._limit - len(self.in_flight) if is_fast else 0
        easy_bytes = min(self._fast_path_bytes, _SHORT_BYTES_MAX)
        pack_id, overhead = (_ID_WITHOUT_PROPERTIES, 5) if self._is_v5 else (_ID, 4)
        in_flight, reserved, topics, out = self.in_flight, self.reserved, self._topics, self._out
        packet_id, order = self._next_id, self._order
        count = size_bytes = 0
        for topic, payload in messages:
            if size_bytes >= size_bytes_max:
                break
            if tokens:
                token = tokens[count]
            alias = topics.get(topic)
            length = len(topic) + len(payload)
            if alias is None or length > easy_bytes or count >= free_slots:
                self._next_id = packet_id
                if not self.publish(topic, payload, qos=qos, retain=retain, token=token):
                    break
                packet_id = self._next_id
            else:
                while packet_id in in_flight or packet_id in reserved:
                    packet_id = packet_id % PACKET_ID_MAX + 1
                in_flight[packet_id] = (token, first, topic, b"", payload, next(order))
                if alias:
                    name, middle = b"", _ID_WITH_ALIAS(packet_id, alias)
                    remaining = overhead + len(alias) + len(payload)
                else:
                    name, middle, remaining = topic, pack_id(packet_id), overhead + length
                if remaining < 0x80:
                    head = _SHORT_HEAD(first, remaining, len(name))
                else:
                    head = _LONG_HEAD(first, remaining & 0x7F | 0x80, remaining >> 7, len(name))
                out += (head, name, middle, payload)
                packet_id = packet_id + 1 if packet_id < PACKET_ID_MAX else 1
            count += 1
            size_bytes += length
        self._next_id = packet_id
        return count, size_bytes

    def new_id(self) -> int:
        """Allocate a packet identifier. It stays in `reserved` until the caller discards it."""
        packet_id = self._next_id
        while packet_id in self.in_flight or packet_id in self.reserved:
            packet_id = packet_id % PACKET_ID_MAX + 1
        self._next_id = packet_id % PACKET_ID_MAX + 1
        self.reserved.add(packet_id)
        return packet_id

    def _publish_slow_path(
        self, topic: bytes, payload: bytes, *, first: int, token: object, properties: bytes
    ) -> bool:
        """Publish on the slow path: invalid arguments, rejections, sizes near the limit
        and new properties.
        """
        if not self._permitted:
            return False
        if not 0x30 <= first < 0x36:
            raise LocalProtocolError(f"PUBLISH: found QoS {first - 0x30 >> 1}, expected 0, 1 or 2 (3.3.1.2)")
        self._check(topic, properties)
        qos = first >> 1 & 3
        if (self.quota == 0) if qos else (len(self.unsent) >= self._in_flight_max):
            return False
        if qos == 2 and len(self._qos_2) >= self._qos_2_max:
            return False
        entry = (token, first, topic, properties, payload, next(self._order))
        if not self._is_sendable(entry):
            return True
        if len(topic) + len(payload) + len(properties) <= self._fast_path_bytes:
            return self.publish(
                topic, payload, qos=qos, retain=bool(first & 1), token=token, properties=properties
            )
        packet_id = 0
        if qos:
            packet_id = self.new_id()
            self.reserved.discard(packet_id)
            self.in_flight[packet_id] = entry
            if qos == 2:
                self._qos_2.add(packet_id)
        else:
            self.unsent.append(token)
        self._out += self._encode(entry, packet_id=packet_id, dup=0)
        return True

    def _check(self, topic: bytes, properties: bytes) -> None:
        if problem := topics.topic_name_error(topic):
            raise LocalProtocolError(f"PUBLISH, topic {topic[:80]!r}: found {problem}")
        if not properties or properties in self._checked_properties:
            return
        if not self._is_v5:
            raise LocalProtocolError("PUBLISH: found properties, expected none in MQTT 3.1.1")
        try:
            decoded = decode_block(properties, Carrier.PUBLISH)
        except RemoteProtocolError as error:
            raise LocalProtocolError(f"PUBLISH, outgoing properties: {error}") from None
        if decoded.topic_alias is not None or decoded.subscription_identifiers:
            raise LocalProtocolError(
                "PUBLISH, outgoing properties: found a topic alias or a subscription identifier, expected "
                "neither: the session assigns aliases, and the server sets identifiers (MQTT 5.0 "
                "section 3.3.4)"
            )
        if len(self._checked_properties) >= PROPERTIES_CACHE_MAX:
            self._checked_properties.clear()
        self._checked_properties.add(properties)

    def _cache_topic(self, topic: bytes) -> bytes:
        """Validate an uncached topic, and return its new alias property, or nothing.

        A topic gets an alias on its second publish, if any are left, so that one-off topics (a birth, a
        status) do not use up aliases.
        """
        if problem := topics.topic_name_error(topic):
            raise LocalProtocolError(f"PUBLISH, topic {topic[:80]!r}: found {problem}")
        if self._aliases_left and topic not in self._seen_once:
            if len(self._seen_once) >= TOPIC_CACHE_MAX:
                self._seen_once.clear()
            self._seen_once.add(topic)
            return b""
        if len(self._topics) >= TOPIC_CACHE_MAX:
            self._topics = {name: alias for name, alias in self._topics.items() if alias}
        if not self._aliases_left:
            self._topics[topic] = b""
            return b""
        alias = b"\x23" + self._next_alias.to_bytes(2, "big")
        self._next_alias += 1
        self._aliases_left -= 1
        self._topics[topic] = alias
        return alias

    def _reject(self, entry: PendingPublish, event: Rejected | TooLarge) -> None:
        self.refusals.append(entry)
        self._events.append(event)

    def _is_sendable(self, entry: PendingPublish) -> bool:
        """Return whether the server's limits allow a publish. If not, queue a rejection event."""
        token, first, topic, properties, payload, _ = entry
        if first not in self._permitted and token is REPEATED:
            return False
        if first not in self._permitted:
            is_retain = first & 1 and first & ~1 in self._permitted
            reason = ReasonCode.RETAIN_NOT_SUPPORTED if is_retain else ReasonCode.QOS_NOT_SUPPORTED
            reason_string = "not sent: the server announced that it does not support this"
            self._reject(entry, Rejected(token=token, reason=reason, reason_string=reason_string))
            return False
        remaining = 2 + len(topic) + (2 if first & 6 else 0) + len(payload)
        if self._is_v5:
            remaining += len(varint(len(properties))) + len(properties)
        size = 1 + (len(varint(remaining)) if remaining <= VARINT_MAX else 5) + remaining
        if size > self._packet_bytes_max and token is REPEATED:
            return False
        if size > self._packet_bytes_max:
            self._reject(entry, TooLarge(token=token, size_bytes=size, limit_bytes=self._packet_bytes_max))
            return False
        return True

    def _encode(self, entry: PendingPublish, *, packet_id: int, dup: int) -> tuple[bytes, ...]:
        _, first, topic, properties, payload, _ = entry
        middle = packet_id.to_bytes(2, "big") if packet_id else b""
        if self._is_v5:
            middle += varint(len(properties))
        remaining = 2 + len(topic) + len(middle) + len(properties) + len(payload)
        head = bytes((first | dup,)) + varint(remaining)
        return head, len(topic).to_bytes(2, "big"), topic, middle, properties, payload
