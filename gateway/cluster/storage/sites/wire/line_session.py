"""The protocol state of one connection between two sites, without I/O: requests, responses and
measurements.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from gateway.cluster.storage.sites.wire.frames import (
    SLICE_BYTES_MAX,
    VERSION,
    Beat,
    Hello,
    Joiner,
    Kind,
    Slice,
    SliceReader,
    frame_of,
)
from gateway.cluster.storage.sites.wire.send_queue import Outgoing, SendQueue
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError
from gateway.core.session import Address

BEAT_NS: Final = 1_000_000_000
SILENCE_NS: Final = 10_000_000_000  # the connection is closed after this long without received data
# transmission time handed to the socket at once; an urgent message waits at most this long
AT_ONCE_S: Final = 0.1
AT_ONCE_BYTES: Final = 16_384  # bytes handed to the socket at once while the bandwidth is unknown

# Limit (Listeners): Bytes from another site before its hello is accepted.
# Beyond: The connection is closed.
UNACCEPTED_BYTES_MAX: Final = 65_536


class Greeted(msgspec.Struct, frozen=True):
    """Event: the peer's hello has arrived."""

    hello: Hello


class Asked(msgspec.Struct, frozen=True):
    """Event: a request from the other site has arrived."""

    number: int
    name: str  # the request's type name
    body: bytes
    urgency: int


class Answered(msgspec.Struct, frozen=True):
    """Event: a response or an error for a request has arrived."""

    number: int
    kind: Kind
    body: bytes


class GivenUp(msgspec.Struct, frozen=True):
    """Event: the other site has cancelled a request."""

    number: int


class Drained(msgspec.Struct, frozen=True):
    """Event: the send buffer has drained, so more data can be sent."""


Event: TypeAlias = Greeted | Asked | Answered | GivenUp | Drained
_ENCODER: Final = msgspec.msgpack.Encoder()
_HELLO: Final = msgspec.msgpack.Decoder(Hello)
_BEAT: Final = msgspec.msgpack.Decoder(Beat)


class LineSession:
    """A `Session` between two sites.

    Both ends are symmetric, except that the connecting end calls `greet` first.
    """

    def __init__(self) -> None:
        self._reader: Final = SliceReader()
        self._joiner: Final = Joiner()
        self._queue: Final = SendQueue()
        self._next = 0
        self._is_draining = False
        self._sent_at_ns = 0
        self._is_greeted = False
        self.is_accepted = True  # the owner of an incoming connection clears it until it accepts the hello
        self._received_bytes = 0
        self._heard_ns: int | None = None
        self._beat_ns = 0  # when the next heartbeat is due
        self._theirs: tuple[Beat, int] | None = None  # the peer's latest heartbeat and its arrival time
        self._sent_bytes = 0
        self.round_trip_ns = 0  # minimum over the recent heartbeats; 0 until measured
        self.ahead_ns = 0  # how far the peer's wall clock is ahead of the local one
        self.bytes_per_s = 0.0  # measured bandwidth of the saturated connection; 0 until measured
        self._wall_less_running_ns = 0

    # Sending

    def greet(self, hello: Hello) -> None:
        """Queue the hello message."""
        self._queue.add(Outgoing(Kind.HELLO, 0, _ENCODER.encode(hello), 0))

    def ask(self, name: str, body: bytes, urgency: int) -> int:
        """Queue a request and return its number."""
        self._next = self._next % 0xFFFFFFFF + 1
        data = len(name).to_bytes(1, "big") + name.encode() + body
        self._queue.add(Outgoing(Kind.QUESTION, self._next, data, urgency))
        return self._next

    def answer(self, incoming: Asked, kind: Kind, body: bytes) -> None:
        """Queue the response to a request, with the request's urgency."""
        self._queue.add(Outgoing(kind, incoming.number, body, incoming.urgency))

    def give_up(self, number: int) -> bool:
        """Cancel a request, and return whether it may already have reached the peer."""
        is_partly_sent = self._queue.remove(Kind.QUESTION, number)
        if is_partly_sent is not False:
            self._queue.add(Outgoing(Kind.GIVE_UP, number, b"", 0))
        return is_partly_sent is None

    @property
    def waiting_bytes(self) -> int:
        """The number of queued bytes that have not been sent yet."""
        return self._queue.waiting_bytes

    # The `Session` interface

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Process received bytes and return the resulting events. See `Session.receive`."""
        if not self.is_accepted and self._received_bytes > UNACCEPTED_BYTES_MAX:
            raise RemoteProtocolError(f"found more than {UNACCEPTED_BYTES_MAX} bytes, expected a known site")
        self._heard_ns = now_ns
        self._received_bytes += len(data)
        events: list[Event] = []
        for chunk in self._reader.receive(data):
            if not self._is_greeted and chunk.kind is not Kind.HELLO:
                raise RemoteProtocolError("found another message, expected the other site's hello")
            payload = self._joiner.take(chunk)
            if payload is not None:
                try:
                    events += self._on_message(chunk, payload, now_ns)
                except DECODE_ERRORS as error:
                    raise RemoteProtocolError(f"invalid message: {error}") from error
        return events

    def _on_message(self, last: Slice, payload: bytes, now_ns: int) -> list[Event]:
        kind, number = last.kind, last.number
        if kind is Kind.HELLO:
            hello = _HELLO.decode(payload)
            if hello.version != VERSION:
                raise RemoteProtocolError(f"found version {hello.version}, expected {VERSION}")
            self._is_greeted = True
            self._beat_ns = now_ns + BEAT_NS  # the first heartbeat follows the local hello
            return [Greeted(hello)]
        if kind is Kind.QUESTION:
            size = payload[0] if payload else 0
            return [Asked(number, payload[1 : 1 + size].decode(), payload[1 + size :], min(last.urgency, 2))]
        if kind is Kind.GIVE_UP:
            self._joiner.forget(Kind.QUESTION, number)
            for response_kind in (Kind.ANSWER, Kind.REFUSAL, Kind.UNKNOWN):
                self._queue.remove(response_kind, number)
            return [GivenUp(number)]
        if kind is Kind.BEAT:
            self._on_beat(_BEAT.decode(payload), now_ns)
            return []
        return [Answered(number, kind, payload)]

    def _on_beat(self, heartbeat: Beat, now_ns: int) -> None:
        if heartbeat.echo_ns:
            took_ns = max(1, now_ns - heartbeat.echo_ns - heartbeat.held_ns)
            # Heartbeats also wait in queues, so take the minimum, but let it rise slowly in case the latency
            # grows.
            previous = self.round_trip_ns
            self.round_trip_ns = took_ns if not previous else min(took_ns, previous + previous // 16 + 1)
            ours_ns = now_ns + self._wall_less_running_ns
            self.ahead_ns = heartbeat.wall_ns + took_ns // 2 - ours_ns
        self._theirs = heartbeat, now_ns

    def set_wall(self, wall_ns: int, now_ns: int) -> None:
        """Set the current reading of the local wall clock, for the clock offset measurement."""
        self._wall_less_running_ns = wall_ns - now_ns

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the next frames, limited to what the connection can transmit soon. See `Session.to_send`."""
        if self._heard_ns is None:
            self._heard_ns = now_ns
        if self._is_draining:
            return []
        budget = self._at_once()
        frames: list[bytes] = []
        if self._is_greeted and now_ns >= self._beat_ns:
            frames.append(frame_of(Slice(Kind.BEAT, 0, 0, self._beat(now_ns), is_last=True)))
            self._beat_ns = now_ns + BEAT_NS
        while budget > 0 and (chunk := self._queue.next(min(budget, SLICE_BYTES_MAX))) is not None:
            frames.append(frame_of(chunk))
            budget -= len(frames[-1])
        if frames:
            self._is_draining = True
            self._sent_at_ns, self._sent_bytes = now_ns, sum(map(len, frames))
        return frames

    def _at_once(self) -> int:
        if not self.bytes_per_s:
            return AT_ONCE_BYTES
        return max(1024, min(1 << 20, int(self.bytes_per_s * AT_ONCE_S)))

    def _beat(self, now_ns: int) -> bytes:
        peer_heartbeat = self._theirs
        heartbeat = Beat(now_ns, now_ns + self._wall_less_running_ns, self._received_bytes)
        if peer_heartbeat is not None:
            heartbeat = msgspec.structs.replace(
                heartbeat, echo_ns=peer_heartbeat[0].sent_ns, held_ns=now_ns - peer_heartbeat[1]
            )
        return _ENCODER.encode(heartbeat)

    def sent(self, now_ns: int) -> list[Event]:
        """Update the bandwidth estimate after the send buffer has drained. See `Session.sent`."""
        self._is_draining = False
        took_s = (now_ns - self._sent_at_ns) / 1e9
        if self._sent_bytes < self._at_once() // 2:
            return [Drained()] if self._queue else []  # too little data for a measurement
        if took_s > AT_ONCE_S / 4:  # the connection was saturated; a faster send only filled a buffer
            measured = self._sent_bytes / took_s
            self.bytes_per_s = measured if not self.bytes_per_s else (self.bytes_per_s * 3 + measured) / 4
        elif self.bytes_per_s:
            self.bytes_per_s *= 1.25
        return [Drained()] if self._queue else []

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002 - required by `Session`
        """Handle the loss of the connection, which produces no events. See `Session.lost`."""
        return []

    def deadline_ns(self) -> int | None:
        """Return the time of the next heartbeat or of the idle timeout. See `Session.deadline_ns`."""
        if self._heard_ns is None:
            return None
        silent_ns = self._heard_ns + SILENCE_NS
        return min(silent_ns, self._beat_ns) if self._is_greeted and not self._is_draining else silent_ns

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Raise `RemoteProtocolError` if the idle timeout has expired. See `Session.on_deadline`."""
        if self._heard_ns is not None and now_ns >= self._heard_ns + SILENCE_NS:
            raise RemoteProtocolError(f"no data received for {SILENCE_NS / 1e9:g} s")
        return []

    def moved(self, now_ns: int) -> None:
        """Extend the idle timeout when `Pump` reports that the peer is still reading, however slowly."""
        if self._heard_ns is not None:
            self._heard_ns = max(self._heard_ns, now_ns - SILENCE_NS // 2)
