"""The client side of MQTT 5.0 and 3.1.1, without I/O: bytes and time in, events and bytes out."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from gateway.kit.mqtt.wire import encode
from gateway.kit.mqtt.wire.connection import ClientConnection, State
from gateway.kit.mqtt.wire.events import (
    Message,
)
from gateway.kit.mqtt.wire.packets import (
    Subscription,
)
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.publisher import PendingPublish
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.stall import StallDetection
from gateway.kit.mqtt.wire.terms import Version

__all__ = ["ROUND_TRIPS_MAX", "ClientSession", "State"]


ROUND_TRIPS_MAX: Final = 8


class ClientSession(ClientConnection):
    """An MQTT client session that spans successive connections.

    The caller opens a connection, calls `connect`, transfers bytes (`receive`, `to_send`, `sent`,
    `on_deadline`), and calls `lost` when the connection ends for any reason. Unacknowledged publishes are
    resent with the same token after the next `Connected`: with DUP if the server kept the session, otherwise
    as new publishes. By default the first connection starts clean (MQTT 5.0 §3.2.2.1.1), because an old
    session on the server could discard a QoS 2 publish that reuses an identifier.

    `publish(topic, payload, *, qos, retain, token, properties=b"") -> bool` queues one message. It returns
    False while disconnected, while publishes from a lost connection are being resent, or when the window is
    full (the server's Receive Maximum, `Settings.in_flight_max`, and in 3.1.1 `qos_2_in_flight_max`).
    `properties` come from `properties.encode`. The token is returned exactly once, in `Acknowledged`,
    `Rejected`, `TooLarge` or (QoS 0) `Unsent`. The two kinds of local rejection are returned by the next call
    that returns events, which `deadline_ns` makes due at once. An ill-formed topic, QoS or property raises
    LocalProtocolError. `publish_block` is a faster way to queue several messages with the same QoS and token.
    Both are bound methods of `Outgoing`, to save a call on the hot path.

    The server may send anything within the client's limits at any time. For anything else, `receive` raises
    `MqttProtocolError` (a RemoteProtocolError), and `lost` returns the events parsed before it.
    """

    __slots__ = ("publish", "publish_block")

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self.publish: Final = self._outgoing.publish
        self.publish_block: Final = self._outgoing.publish_block

    @property
    def quota(self) -> int:
        """The number of further QoS 1 and 2 publishes that can be accepted now."""
        return self._outgoing.quota

    @property
    def in_flight(self) -> int:
        """The number of unacknowledged QoS 1 and 2 publishes."""
        return len(self._outgoing.in_flight)

    @property
    def waiting(self) -> int:
        """The number of publishes waiting for retransmission, after a reconnect or `queue_retransmission`."""
        return len(self._outgoing.waiting)

    @property
    def abandoned(self) -> int:
        """The number of replaced, unacknowledged publishes that still occupy this connection's window."""
        return self._outgoing.abandoned

    @property
    def is_narrowed(self) -> bool:
        """Whether abandoned publishes have reduced the window to less than half."""
        return self._outgoing.is_narrowed

    @property
    def late(self) -> int:
        """The total number of late acknowledgements of abandoned publishes."""
        return self._outgoing.late

    def acknowledge(self, message: Message, reason: ReasonCode = ReasonCode.SUCCESS) -> bool:
        """Accept or (in 5.0) reject a message with PUBACK or PUBREC, in the order of arrival (MQTT 5.0 §4.6).

        Return False if it is too late: the connection has ended and a QoS 1 message will be redelivered, or
        the session has ended. A QoS 2 message may be acknowledged while disconnected. For QoS 0 this does
        nothing.
        """
        return self._incoming.acknowledge(message, reason)

    def acknowledge_all(self, messages: Iterable[Message]) -> None:
        """Accept several messages like `acknowledge`, but faster if they are in the order of arrival."""
        self._incoming.acknowledge_all(messages)

    def subscribe(
        self,
        subscriptions: Sequence[Subscription],
        now_ns: int,
        *,
        subscription_identifier: int | None = None,
        user_properties: tuple[tuple[str, str], ...] = (),
    ) -> int:
        """Queue SUBSCRIBE and return the number that `Subscribed.request` will carry.

        The request is dropped if the connection ends. Filters that the server does not support are not sent,
        and fail in `Subscribed` with the matching reason. The Subscription Identifier is omitted if the
        server does not support it (MQTT 5.0 §3.2.2.3.12).
        """
        self._check_connected("subscribe")
        identifiers = () if subscription_identifier is None else (subscription_identifier,)
        if self._version is Version.V311 or not self._server.subscription_identifier_available:
            identifiers = ()
        properties = Properties(subscription_identifiers=identifiers, user_properties=user_properties)
        request = self._requests.subscribe(subscriptions, properties, server=self._server, now_ns=now_ns)
        if isinstance(request, int):
            return request
        self._events.append(request)
        return request.request

    def unsubscribe(self, filters: Sequence[str], now_ns: int) -> int:
        """Queue UNSUBSCRIBE and return the number that `Unsubscribed.request` will carry.

        The request is dropped if the connection ends.
        """
        self._check_connected("unsubscribe")
        return self._requests.unsubscribe(filters, server=self._server, now_ns=now_ns)

    def detect_stalls(self, detection: StallDetection, now_ns: int) -> None:
        """Choose whether messages get a `held_ns`, on this connection and later ones. The default is off."""
        self._keep_alive.detect_stalls(detection, now_ns)

    def round_trip(self, token: object, now_ns: int) -> bool:
        """Queue PINGREQ. A `RoundTrip` event follows once the server has read everything queued before it.

        Return False and do nothing if `ROUND_TRIPS_MAX` are outstanding. The request is dropped if the
        connection ends.
        """
        self._check_connected("round_trip")
        if self._keep_alive.round_trips >= ROUND_TRIPS_MAX:
            return False
        self._out.append(encode.PINGREQ)
        self._keep_alive.on_ping_queued(now_ns, token)
        return True

    def unacknowledged(self) -> dict[int, PendingPublish]:
        """Return the unacknowledged QoS 1 and 2 publishes sent on this connection, by packet identifier."""
        waiting = set(self._outgoing.waiting)
        return {key: entry for key, entry in self._outgoing.in_flight.items() if key not in waiting}

    def unfinished(self) -> list[PendingPublish]:
        """Return all unacknowledged QoS 1 and 2 publishes, including those that wait for retransmission."""
        return list(self._outgoing.in_flight.values())

    def send_waiting(self, count_max: int) -> int:
        """Resend up to `count_max` waiting publishes (for `Settings.is_paced`).

        Return their size in bytes.
        """
        return self._outgoing.send_waiting(count_max) if self._state is State.CONNECTED else 0

    def put_first(self, is_first: Callable[[object], bool]) -> None:
        """Move publishes whose token satisfies `is_first` to the front of the retransmission queue."""
        self._outgoing.put_first(is_first)

    @property
    def next_waiting(self) -> object:
        """The token of the next publish to resend, or None."""
        return self._outgoing.next_waiting

    def queue_retransmission(self, packet_ids: Collection[int]) -> None:
        """Queue retransmission of publishes that the server does not acknowledge. See
        `Outgoing.queue_retransmission`.
        """
        self._outgoing.queue_retransmission(packet_ids)

    def temporary_rejections(self) -> dict[int, int]:
        """Return the reason codes of temporarily rejected publishes that `queue_retransmission` has not yet
        requeued.
        """
        return self._outgoing.temporary_rejections()

    def has_acknowledged_later(self, topic: bytes) -> bool:
        """Return whether a publish to `topic` was acknowledged ahead of an older one still in flight."""
        return self._outgoing.has_acknowledged_later(topic)

    def abandon(self, packet_id: int) -> object:
        """Abandon a publish in flight and return its token."""
        return self._outgoing.abandon(packet_id)

    def publishes(self) -> list[PendingPublish]:
        """Return all unacknowledged publishes, including those that wait to be sent again."""
        return list(self._outgoing.in_flight.values())

    def withdraw(self, entries: Collection[PendingPublish]) -> None:
        """Remove publishes after their connection has ended, so that they are not resent."""
        self._outgoing.withdraw(entries)

    def record_rejections(self) -> deque[PendingPublish]:
        """Return a queue that gets the publish of each `Rejected` and `TooLarge`. The caller empties it."""
        self._outgoing.refusals = deque()
        return self._outgoing.refusals
