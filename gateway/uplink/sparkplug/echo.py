"""Detects a broker that silently drops an edge node's messages, by subscribing to them (`echo: true`).

Sparkplug requires QoS 0 for births and data, so a broker cannot report that its access rules forbid them.
"""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.sparkplug.wire.topics import Address, MessageType

TIMEOUT_NS: Final = 5 * NS_PER_S  # for an echo, once the broker has read the message
NO_ECHO: Final = (
    "no echo from the broker: check that its access rules allow this client to write and to read the topic"
)
UNVERIFIED: Final = (
    "delivery is not verified, and the broker may drop data silently; `echo: true` verifies it"
)
_HEADER_BYTES: Final = 64  # more than the headers and properties of a PUBLISH
RECEIVABLE_BYTES: Final = Settings(client_id="").maximum_packet_size - _HEADER_BYTES


class Echoes:
    """The messages of one connection that the broker has not sent back yet."""

    no_echo = NO_ECHO

    def __init__(self, address: Address, *, has_data: bool = True) -> None:
        self.filters: Final = (
            address.topic(MessageType.NBIRTH),
            address.topic(MessageType.DBIRTH, "+"),
            *([address.topic(MessageType.DDATA, "+")] if has_data else []),
        )
        self.remark = ""  # what cannot be verified, for the status
        self.needs_death = False  # the node must leave with an NDEATH of QoS 1, and report the response
        self._timeout_ns = TIMEOUT_NS
        self.refusal = ""  # set from a missing echo of NBIRTH until one arrives, across connections
        self.is_birth_pending = False
        self._birth: Final = self.filters[0]
        self._prefixes: Final = tuple(name.removesuffix("+") for name in self.filters[1:])
        # Topics and hashes of payloads. The uplink's window limits their number.
        self._sent: Final[set[tuple[str, int]]] = set()  # sent after the current round trip began
        self._due: Final[set[tuple[str, int]]] = set()  # sent before the current round trip began
        self._returned_ns: int | None = None

    @property
    def needs_round_trip(self) -> bool:
        """Whether there are messages that no round trip covers yet."""
        return bool(self._sent)

    async def load(self) -> None:
        """Load what earlier runs recorded about the brokers. This base class stores nothing."""

    def on_connected(self, broker: str, *, has_reason_codes: bool) -> None:
        """Start a connection.

        `has_reason_codes` is whether the broker can report the rejection of a QoS 1 message.
        """

    def death_accepted(self) -> None:
        """Handle the acknowledgement of the NDEATH that `needs_death` requested."""

    def death_rejected(self, reason: str) -> None:
        """Handle the rejection of the NDEATH that `needs_death` requested."""

    def sent(self, topic: bytes, payload: bytes) -> None:
        """Expect the echo of a message, unless it is too large to be received."""
        name = topic.decode()
        if self._is_subscribed(name) and len(topic) + len(payload) <= RECEIVABLE_BYTES:
            self._sent.add((name, hash(payload)))
            self.is_birth_pending |= name == self._birth

    def receive(self, topic: str, payload: bytes) -> bool:
        """Handle an incoming message, and return whether it has one of the node's own topics."""
        if not self._is_subscribed(topic):
            return False
        key = topic, hash(payload)
        if topic == self._birth and (key in self._sent or key in self._due):
            self.is_birth_pending, self.refusal = False, ""
        self._sent.discard(key)
        self._due.discard(key)
        return True

    def round_trip_started(self) -> None:
        """Make the confirmation of this round trip depend on all messages sent so far."""
        self._due.update(self._sent)
        self._sent.clear()

    def round_trip_returned(self, now_ns: int) -> None:
        """Start the timeout. Some brokers answer a PINGREQ before they forward earlier messages."""
        self._returned_ns = now_ns

    def consume_confirmation(self) -> bool:
        """Return True once for each round trip, when it and all its echoes have arrived."""
        if self._returned_ns is None or self._due:
            return False
        self._returned_ns = None
        return True

    def overdue(self, now_ns: int) -> list[str]:
        """Return the topics whose echo has timed out. NBIRTH among them sets `refusal` or `needs_death`."""
        if self._returned_ns is None or now_ns - self._returned_ns < self._timeout_ns:
            return []
        topics = sorted({topic for topic, _ in self._due})
        return [] if self._birth in topics and not self._birth_missing() else topics

    def clear(self) -> None:
        """Discard the expected echoes of a connection that has ended."""
        self._sent.clear()
        self._due.clear()
        self._returned_ns, self.is_birth_pending, self.needs_death = None, False, False

    def _birth_missing(self) -> bool:
        """Handle a missing echo of NBIRTH, and return whether the connection must end."""
        self.refusal = f"{self._birth}: {NO_ECHO}"
        return True

    def _is_subscribed(self, topic: str) -> bool:
        return topic == self._birth or topic.startswith(self._prefixes)
