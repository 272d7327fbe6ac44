"""One connection between two sites, without I/O: questions and answers both ways, and how the line is."""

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
SILENCE_NS: Final = 10_000_000_000  # a line on which nothing comes any more
AT_ONCE_S: Final = 0.1  # of the line's time that is given away: an urgent message waits so long
AT_ONCE_BYTES: Final = 16_384  # on a line of unknown speed

# Limit (Listeners): Bytes from another site before its hello is accepted.
# Beyond: The connection is closed.
UNACCEPTED_BYTES_MAX: Final = 65_536


class Greeted(msgspec.Struct, frozen=True):
    """The other end has said who it is."""

    hello: Hello


class Asked(msgspec.Struct, frozen=True):
    """A question of the other site."""

    number: int
    name: str  # of the request
    body: bytes
    urgency: int


class Answered(msgspec.Struct, frozen=True):
    """An answer, or why there is none."""

    number: int
    kind: Kind
    body: bytes


class GivenUp(msgspec.Struct, frozen=True):
    """The other site does not wait for that answer any more."""

    number: int


class Drained(msgspec.Struct, frozen=True):
    """There is room for more on the line."""


Event: TypeAlias = Greeted | Asked | Answered | GivenUp | Drained
_ENCODER: Final = msgspec.msgpack.Encoder()
_HELLO: Final = msgspec.msgpack.Decoder(Hello)
_BEAT: Final = msgspec.msgpack.Decoder(Beat)


class LineSession:
    """A `Session`. Both ends are alike; the one that connects says `greet` first."""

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
        self._beat_ns = 0  # when the next one is due
        self._theirs: tuple[Beat, int] | None = None  # and when it arrived
        self._sent_bytes = 0
        self.round_trip_ns = 0  # the shortest of the last beats; 0: not known yet
        self.ahead_ns = 0  # by how much their wall clock is ahead of ours
        self.bytes_per_s = 0.0  # that the line takes when it is full; 0: not known
        self._wall_less_running_ns = 0

    # What is said

    def greet(self, hello: Hello) -> None:
        """Who we are."""
        self._queue.add(Outgoing(Kind.HELLO, 0, _ENCODER.encode(hello), 0))

    def ask(self, name: str, body: bytes, urgency: int) -> int:
        """Its number."""
        self._next = self._next % 0xFFFFFFFF + 1
        data = len(name).to_bytes(1, "big") + name.encode() + body
        self._queue.add(Outgoing(Kind.QUESTION, self._next, data, urgency))
        return self._next

    def answer(self, question: Asked, kind: Kind, body: bytes) -> None:
        """As urgent as the question was."""
        self._queue.add(Outgoing(kind, question.number, body, question.urgency))

    def give_up(self, number: int) -> bool:
        """Nobody waits for that answer. Whether the question may have arrived."""
        has_begun = self._queue.remove(Kind.QUESTION, number)
        if has_begun is not False:
            self._queue.add(Outgoing(Kind.GIVE_UP, number, b"", 0))
        return has_begun is None

    @property
    def waiting_bytes(self) -> int:
        """That have not left."""
        return self._queue.waiting_bytes

    # As `Session`

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """As `Session.receive`."""
        if not self.is_accepted and self._received_bytes > UNACCEPTED_BYTES_MAX:
            raise RemoteProtocolError(f"found more than {UNACCEPTED_BYTES_MAX} bytes, expected a known site")
        self._heard_ns = now_ns
        self._received_bytes += len(data)
        events: list[Event] = []
        for one in self._reader.receive(data):
            if not self._is_greeted and one.kind is not Kind.HELLO:
                raise RemoteProtocolError("found something else, expected who the other site is")
            whole = self._joiner.take(one)
            if whole is not None:
                try:
                    events += self._on_message(one, whole, now_ns)
                except DECODE_ERRORS as error:
                    raise RemoteProtocolError(f"found a message that is none: {error}") from error
        return events

    def _on_message(self, last: Slice, whole: bytes, now_ns: int) -> list[Event]:
        kind, number = last.kind, last.number
        if kind is Kind.HELLO:
            hello = _HELLO.decode(whole)
            if hello.version != VERSION:
                raise RemoteProtocolError(f"found version {hello.version}, expected {VERSION}")
            self._is_greeted = True
            self._beat_ns = now_ns + BEAT_NS  # after our own greeting
            return [Greeted(hello)]
        if kind is Kind.QUESTION:
            size = whole[0] if whole else 0
            return [Asked(number, whole[1 : 1 + size].decode(), whole[1 + size :], min(last.urgency, 2))]
        if kind is Kind.GIVE_UP:
            self._joiner.forget(Kind.QUESTION, number)
            for answer in (Kind.ANSWER, Kind.REFUSAL, Kind.UNKNOWN):
                self._queue.remove(answer, number)
            return [GivenUp(number)]
        if kind is Kind.BEAT:
            self._on_beat(_BEAT.decode(whole), now_ns)
            return []
        return [Answered(number, kind, whole)]

    def _on_beat(self, beat: Beat, now_ns: int) -> None:
        if beat.echo_ns:
            took_ns = max(1, now_ns - beat.echo_ns - beat.held_ns)
            # Beats wait in queues too: the shortest is what the line takes, and it may become longer.
            known = self.round_trip_ns
            self.round_trip_ns = took_ns if not known else min(took_ns, known + known // 16 + 1)
            ours_ns = now_ns + self._wall_less_running_ns
            self.ahead_ns = beat.wall_ns + took_ns // 2 - ours_ns
        self._theirs = beat, now_ns

    def set_wall(self, wall_ns: int, now_ns: int) -> None:
        """What the wall clock of this machine says now."""
        self._wall_less_running_ns = wall_ns - now_ns

    def to_send(self, now_ns: int) -> list[bytes]:
        """As `Session.to_send`: only so much as leaves soon."""
        if self._heard_ns is None:
            self._heard_ns = now_ns
        if self._is_draining:
            return []
        room = self._at_once()
        frames: list[bytes] = []
        if self._is_greeted and now_ns >= self._beat_ns:
            frames.append(frame_of(Slice(Kind.BEAT, 0, 0, self._beat(now_ns), is_last=True)))
            self._beat_ns = now_ns + BEAT_NS
        while room > 0 and (one := self._queue.next(min(room, SLICE_BYTES_MAX))) is not None:
            frames.append(frame_of(one))
            room -= len(frames[-1])
        if frames:
            self._is_draining = True
            self._sent_at_ns, self._sent_bytes = now_ns, sum(map(len, frames))
        return frames

    def _at_once(self) -> int:
        if not self.bytes_per_s:
            return AT_ONCE_BYTES
        return max(1024, min(1 << 20, int(self.bytes_per_s * AT_ONCE_S)))

    def _beat(self, now_ns: int) -> bytes:
        theirs = self._theirs
        beat = Beat(now_ns, now_ns + self._wall_less_running_ns, self._received_bytes)
        if theirs is not None:
            beat = msgspec.structs.replace(beat, echo_ns=theirs[0].sent_ns, held_ns=now_ns - theirs[1])
        return _ENCODER.encode(beat)

    def sent(self, now_ns: int) -> list[Event]:
        """As `Session.sent`."""
        self._is_draining = False
        took_s = (now_ns - self._sent_at_ns) / 1e9
        if self._sent_bytes < self._at_once() // 2:
            return [Drained()] if self._queue else []  # too little to tell
        if took_s > AT_ONCE_S / 4:  # it filled the line: what was quicker went into a buffer
            found = self._sent_bytes / took_s
            self.bytes_per_s = found if not self.bytes_per_s else (self.bytes_per_s * 3 + found) / 4
        elif self.bytes_per_s:
            self.bytes_per_s *= 1.25
        return [Drained()] if self._queue else []

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002 - as `Session` has it
        """As `Session.lost`."""
        return []

    def deadline_ns(self) -> int | None:
        """As `Session.deadline_ns`."""
        if self._heard_ns is None:
            return None
        silent_ns = self._heard_ns + SILENCE_NS
        return min(silent_ns, self._beat_ns) if self._is_greeted and not self._is_draining else silent_ns

    def on_deadline(self, now_ns: int) -> list[Event]:
        """As `Session.on_deadline`. Raises `RemoteProtocolError` where the other end has gone silent."""
        if self._heard_ns is not None and now_ns >= self._heard_ns + SILENCE_NS:
            raise RemoteProtocolError(f"not a word for {SILENCE_NS / 1e9:g} s")
        return []

    def moved(self, now_ns: int) -> None:
        """The other end takes what we send, if slowly: as `Pump` tells."""
        if self._heard_ns is not None:
            self._heard_ns = max(self._heard_ns, now_ns - SILENCE_NS // 2)
