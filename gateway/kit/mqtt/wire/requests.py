"""SUBSCRIBE and UNSUBSCRIBE requests and their responses (MQTT 5.0 §3.8 to §3.11)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.core.errors import LocalProtocolError
from gateway.kit.mqtt.wire import topics
from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.events import Server, Subscribed, Unsubscribed
from gateway.kit.mqtt.wire.fields import protocol_error
from gateway.kit.mqtt.wire.outgoing import Outgoing
from gateway.kit.mqtt.wire.packets import Suback, Subscribe, Subscription, Unsuback, Unsubscribe
from gateway.kit.mqtt.wire.properties import Properties
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.settings import REQUESTS_MAX
from gateway.kit.mqtt.wire.terms import Version


class _Request(msgspec.Struct):
    """A pending request. `results` has None for each filter whose result comes from the server."""

    answer: str  # SUBACK or UNSUBACK
    results: list[int | None]
    asked_ns: int


class Requests:
    """The pending requests of one connection, oldest first, at most `REQUESTS_MAX`."""

    __slots__ = ("_open", "_out", "_outgoing", "version")

    def __init__(self, *, version: Version, outgoing: Outgoing, out: list[bytes]) -> None:
        self.version = version  # of the current connection
        self._outgoing: Final = outgoing  # allocates the packet identifiers
        self._out: Final = out
        self._open: Final[dict[int, _Request]] = {}

    def subscribe(
        self, subscriptions: Sequence[Subscription], properties: Properties, *, server: Server, now_ns: int
    ) -> int | Subscribed:
        """Queue SUBSCRIBE and return its identifier, or the results if the server supports none of the
        filters.
        """
        results = [_unsupported_reason(subscription.filter, server) for subscription in subscriptions]
        sent = tuple(
            subscription
            for subscription, result in zip(subscriptions, results, strict=True)
            if result is None
        )
        request = self._new_id()
        try:
            packet = Subscribe(
                packet_id=request, subscriptions=sent or tuple(subscriptions), properties=properties
            )
            encoded = self._encode(packet, server)
        except LocalProtocolError:
            self._outgoing.reserved.discard(request)
            raise
        if not sent:
            self._outgoing.reserved.discard(request)
            return Subscribed(
                request=request, results=tuple(result for result in results if result is not None)
            )
        self._open[request] = _Request("SUBACK", results, now_ns)
        self._out.append(encoded)
        return request

    def unsubscribe(self, filters: Sequence[str], *, server: Server, now_ns: int) -> int:
        """Queue UNSUBSCRIBE and return its packet identifier."""
        request = self._new_id()
        try:
            encoded = self._encode(Unsubscribe(packet_id=request, filters=tuple(filters)), server)
        except LocalProtocolError:
            self._outgoing.reserved.discard(request)
            raise
        self._open[request] = _Request("UNSUBACK", [None] * len(filters), now_ns)
        self._out.append(encoded)
        return request

    def handle_response(self, packet: Suback | Unsuback) -> Subscribed | Unsubscribed:
        """Handle SUBACK or UNSUBACK and return the event.

        Raises `MqttProtocolError` if it matches no request.
        """
        packet_name = "SUBACK" if isinstance(packet, Suback) else "UNSUBACK"
        request = self._open.get(packet.packet_id)
        if request is None or request.answer != packet_name:
            raise protocol_error(
                f"{packet_name} (MQTT 5.0 section 2.2.1)",
                found=f"packet identifier {packet.packet_id}",
                expected="the identifier of a pending request",
            )
        reasons, count = packet.reasons, request.results.count(None)
        if packet_name == "UNSUBACK" and self.version is Version.V311:
            reasons = (0,) * count
        if len(reasons) != count:
            raise protocol_error(
                f"{packet_name} (MQTT 5.0 sections 3.9.3 and 3.11.3)",
                found=f"{len(reasons)} reason codes",
                expected=f"{count}, one for each filter",
            )
        del self._open[packet.packet_id]
        self._outgoing.reserved.discard(packet.packet_id)
        server_reasons = iter(reasons)
        results = tuple(next(server_reasons) if result is None else result for result in request.results)
        reason_string = packet.properties.reason_string or ""
        event = Subscribed if isinstance(packet, Suback) else Unsubscribed
        return event(request=packet.packet_id, results=results, reason_string=reason_string)

    def oldest(self) -> tuple[int, str] | None:
        """Return the send time and expected response type of the oldest pending request, or None."""
        for request in self._open.values():
            return request.asked_ns, request.answer
        return None

    def close(self) -> None:
        """Discard all pending requests because the connection has ended."""
        self._outgoing.reserved.difference_update(self._open)
        self._open.clear()

    def _new_id(self) -> int:
        if len(self._open) >= REQUESTS_MAX:
            raise LocalProtocolError(f"found {REQUESTS_MAX} pending subscribe requests, expected fewer")
        return self._outgoing.new_id()

    def _encode(self, packet: Subscribe | Unsubscribe, server: Server) -> bytes:
        encoded = encode(packet, self.version)
        limit = server.maximum_packet_size
        if limit is not None and len(encoded) > limit:
            raise LocalProtocolError(
                f"{type(packet).__name__.upper()}: found {len(encoded)} bytes, expected at most the server's "
                f"Maximum Packet Size {limit}: request fewer filters at once (MQTT 5.0 section 3.2.2.3.6)"
            )
        return encoded


def _unsupported_reason(topic_filter: str, server: Server) -> int | None:
    """Return a reason code if the server does not support a filter (MQTT 5.0 §3.2.2.3.11, §3.2.2.3.13)."""
    if topics.is_shared(topic_filter) and not server.shared_subscription_available:
        return ReasonCode.SHARED_SUBSCRIPTIONS_NOT_SUPPORTED
    if topics.has_wildcard(topic_filter) and not server.wildcard_subscription_available:
        return ReasonCode.WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED
    return None
