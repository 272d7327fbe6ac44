"""The two ends of a connection to a member. Whoever connects sends; the other end only answers.

So two members have two connections, and neither waits for the other's.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.wire.frames import (
    FRAME_BYTES_MAX,
    Ask,
    Asks,
    Condition,
    Frame,
    FrameReader,
    Greeting,
    Hello,
    Messages,
    Part,
    Replies,
    Reply,
    Taken,
    Welcome,
    encode_frame,
)
from gateway.core.errors import RemoteProtocolError
from gateway.core.formats import FORMATS
from gateway.core.session import Address

QUEUE_BYTES_MAX: Final = 32 << 20  # messages that wait for one member; above it the newest are dropped
HELLO_BYTES_MAX: Final = 4096  # before it is known who speaks
PART_BYTES: Final = 256 << 10
SNAPSHOT_BYTES_MAX: Final = 1 << 30
SILENCE_NS_MAX: Final = 10_000_000_000  # an answer that does not come in this time will not
# Limit (Cluster): Unanswered requests of one client.
# Beyond: The connection is closed.
ASKS_MAX: Final = 4096  # of one client, not answered yet
REPLIES_BYTES_MAX: Final = 64 << 20  # for one client, until he takes them; what is more, he must ask again


class Accepted(msgspec.Struct, frozen=True):
    """The other end takes what we send. `leader`: who leads, as far as it knows."""

    leader: int = 0


class Rejected(msgspec.Struct, frozen=True):
    """It does not, and says why."""

    reason: str


class Received(msgspec.Struct, frozen=True):
    """Messages of a member."""

    sender: int
    messages: tuple[tuple[int, bytes], ...]
    records: int = 0  # of its log that are durable
    condition: Condition | None = None


class SnapshotReceived(msgspec.Struct, frozen=True):
    """A snapshot of a member that leads; `SnapshotReceiver.taken` answers."""

    sender: int
    group: int
    term: int
    data: bytes


class SnapshotTaken(msgspec.Struct, frozen=True):
    """The other end has it, durably."""


class PartSent(msgspec.Struct, frozen=True):
    """A part of a snapshot has been sent, and the next one is ready."""


class Asked(msgspec.Struct, frozen=True):
    """What a client wants; `Receiver.reply` answers each."""

    asks: tuple[Ask, ...]


class Answered(msgspec.Struct, frozen=True):
    """What a member answers."""

    replies: tuple[Reply, ...]


Event: TypeAlias = (
    Accepted | Rejected | Received | SnapshotReceived | SnapshotTaken | PartSent | Asked | Answered
)


class PlainSession:
    """What all have: nothing to say about time or drained wires."""

    ignores_sent = True

    def __init__(self) -> None:
        self._reader = FrameReader()
        self._out: list[bytes] = []

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - the protocol's
        """As `Session.to_send`."""
        found, self._out = self._out, []
        return found

    def sent(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """As `Session.sent`."""
        return []

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """As `Session.lost`."""
        self._reader = FrameReader()
        self._out.clear()
        return []

    def deadline_ns(self) -> int | None:
        """As `Session.deadline_ns`."""
        return None

    def on_deadline(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """As `Session.on_deadline`."""
        return []


class Sender(PlainSession):
    """Our end of the connection to one member. Outlives the link; what waits when it is lost is dropped."""

    def __init__(self, hello: Hello) -> None:
        super().__init__()
        self.hello = hello  # what the next connection is greeted with
        self.records = 0  # of our log that are durable
        self._condition: Condition | None = None
        self.is_accepted = False
        self._waiting: list[tuple[int, bytes]] = []
        self._waiting_bytes = 0
        self.dropped = 0  # messages that nobody will get

    def connect(self) -> None:
        """The link is open."""
        self._out.append(encode_frame(self.hello))

    def post(self, group: int, message: bytes) -> bool:
        """Send a message, with others that come before the next flush. False where it is dropped."""
        if not self.is_accepted or self._waiting_bytes + len(message) > QUEUE_BYTES_MAX:
            self.dropped += 1
            return False
        self._waiting.append((group, message))
        self._waiting_bytes += len(message)
        return True

    def tell(self, condition: Condition) -> None:
        """Say how we are, with the next frame."""
        if self.is_accepted:
            self._condition = condition

    @property
    def waiting_bytes(self) -> int:
        """Of messages."""
        return self._waiting_bytes

    @property
    def is_waiting(self) -> bool:
        """Whether there is something to send."""
        return bool(self._waiting) or self._condition is not None

    def to_send(self, now_ns: int) -> list[bytes]:
        """One frame for everything that came up."""
        if self.is_waiting:
            self._out.append(encode_frame(Messages(tuple(self._waiting), self.records, self._condition)))
            self._waiting, self._waiting_bytes, self._condition = [], 0, None
        return super().to_send(now_ns)

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """As `Session.receive`."""
        events: list[Event] = []
        for frame in self._reader.read(data):
            if not isinstance(frame, Welcome) or self.is_accepted:
                raise unexpected(frame, "a welcome, once")
            self.is_accepted = not frame.refusal
            events.append(Rejected(frame.refusal) if frame.refusal else Accepted(frame.leader))
        return events

    def lost(self, now_ns: int) -> list[Event]:
        """As `Session.lost`."""
        self.is_accepted = False
        self.dropped += len(self._waiting)
        self._waiting, self._waiting_bytes, self._condition = [], 0, None
        return super().lost(now_ns)


class SnapshotSender(PlainSession):
    """Our end of a connection for one snapshot."""

    def __init__(self, hello: Hello, data: bytes, now_ns: int) -> None:
        super().__init__()
        self._hello: Final = hello
        self._data: Final = data
        self._at = 0
        self._is_accepted = False
        self._until_ns = now_ns + SILENCE_NS_MAX

    def connect(self) -> None:
        """The link is open."""
        self._out.append(encode_frame(self._hello))

    def to_send(self, now_ns: int) -> list[bytes]:
        """A part at a time, as the wire takes them."""
        if self._is_accepted and self._at < len(self._data):
            part = self._data[self._at : self._at + PART_BYTES]
            self._at += len(part)
            self._until_ns = now_ns + SILENCE_NS_MAX
            self._out.append(encode_frame(Part(part)))
        return super().to_send(now_ns)

    ignores_sent = False

    def sent(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Report that more parts follow: the pump calls `to_send` again only after an event."""
        return [PartSent()] if self._is_accepted and self._at < len(self._data) else []

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """As `Session.receive`."""
        events: list[Event] = []
        for frame in self._reader.read(data):
            if isinstance(frame, Welcome) and not self._is_accepted:
                self._is_accepted = not frame.refusal
                events.append(Rejected(frame.refusal) if frame.refusal else Accepted(frame.leader))
            elif isinstance(frame, Taken) and self._at == len(self._data):
                events.append(SnapshotTaken())
            else:
                raise unexpected(frame, "a welcome, then word that the snapshot is taken")
        return events

    def deadline_ns(self) -> int | None:
        """As `Session.deadline_ns`."""
        return self._until_ns

    def on_deadline(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """As `Session.on_deadline`."""
        raise RemoteProtocolError(f"no answer within {SILENCE_NS_MAX // 10**9} s")


class Receiver(PlainSession):
    """The end that was connected to: messages of one member, one snapshot of it, or a client."""

    def __init__(
        self, judge: Callable[[Hello | Greeting], str], now_ns: int, *, leader: Callable[[], int] = lambda: 0
    ) -> None:
        """`judge(hello)`: why whoever connected is refused; empty where he is welcome."""
        super().__init__()
        self._reader = FrameReader(HELLO_BYTES_MAX)
        self._judge: Final = judge
        self._leader: Final = leader
        self._hello: Hello | Greeting | None = None
        self._parts: list[bytes] = []
        self._missing = 0
        self._until_ns: int | None = now_ns + SILENCE_NS_MAX
        self._is_refused = False
        self._replies: list[Reply] = []
        self._replies_bytes = 0  # of values
        self._unanswered = 0  # also those whose answer did not go out yet

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """As `Session.receive`."""
        events: list[Event] = []
        for frame in self._reader.read(data):
            hello = self._hello
            if hello is None:
                self._greet(frame)
            elif isinstance(hello, Greeting):
                events.append(self._take_asks(frame))
            elif isinstance(frame, Messages) and not hello.size:
                events.append(Received(hello.sender, frame.messages, frame.records, frame.condition))
            elif isinstance(frame, Part) and 0 < len(frame.data) <= self._missing:
                self._until_ns = now_ns + SILENCE_NS_MAX
                if whole := self._take_part(frame):
                    self._until_ns = None  # now it waits for us
                    events.append(SnapshotReceived(hello.sender, hello.group, hello.term, whole))
            else:
                raise unexpected(frame, "parts of a snapshot" if hello.size else "messages")
        return events

    @property
    def is_accepted(self) -> bool:
        """Whether the other end has sent a hello that was accepted."""
        return self._hello is not None

    @property
    def is_busy(self) -> bool:
        """Whether it is a member's connection, which is always in use, or a client waits for a reply."""
        return isinstance(self._hello, Hello) or bool(self._unanswered)

    def _take_part(self, part: Part) -> bytes:
        """The whole snapshot with its last part."""
        self._parts.append(part.data)
        self._missing -= len(part.data)
        if self._missing:
            return b""
        whole = b"".join(self._parts)
        self._parts = []
        return whole

    def _take_asks(self, frame: Frame) -> Asked:
        if not isinstance(frame, Asks):
            raise unexpected(frame, "what a client asks")
        self._unanswered += len(frame.asks)
        if self._unanswered > ASKS_MAX:
            raise RemoteProtocolError(
                f"found {self._unanswered} requests without an answer, expected at most {ASKS_MAX}"
            )
        return Asked(frame.asks)

    def _greet(self, frame: Frame) -> None:
        if self._is_refused or not isinstance(frame, Hello | Greeting):
            raise unexpected(frame, "nothing more" if self._is_refused else "a hello")
        reason = self._judge(frame)
        oldest, newest = FORMATS["members"]
        if (
            frame.version > newest
            or max(frame.version, frame.newest if isinstance(frame, Hello) else 0) < oldest
        ):
            expected = oldest if oldest == newest else f"{oldest} to {newest}"
            reason = f"found version {frame.version} of the members' protocol, expected {expected}"
        size = frame.size if isinstance(frame, Hello) else 0
        if not reason and not 0 <= size <= SNAPSHOT_BYTES_MAX:
            reason = f"found a snapshot of {size} bytes, expected at most {SNAPSHOT_BYTES_MAX}"
        self._out.append(encode_frame(Welcome(reason, self._leader())))
        if reason:
            self._is_refused = True  # whoever stays, or says more, is cut off
            return
        self._hello, self._missing = frame, size
        self._reader.bytes_max = FRAME_BYTES_MAX
        if not size:
            self._until_ns = None

    def deadline_ns(self) -> int | None:
        """As `Session.deadline_ns`: for a hello, and from part to part of a snapshot."""
        return self._until_ns

    def on_deadline(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """As `Session.on_deadline`."""
        expected = "a hello" if self._hello is None else "more of the snapshot"
        raise RemoteProtocolError(f"found nothing for {SILENCE_NS_MAX // 10**9} s, expected {expected}")

    def taken(self) -> None:
        """The snapshot is durable."""
        self._out.append(encode_frame(Taken()))

    def reply(self, reply: Reply) -> None:
        """Answer a client, with others that come up before the next flush."""
        size = _size_of(reply) if reply.found or reply.changes else 0  # nearly always none
        if size and self._replies_bytes + size > REPLIES_BYTES_MAX:
            reply, size = Reply(reply.id, None, f"{self._replies_bytes} bytes of answers wait already"), 0
        self._replies.append(reply)
        self._replies_bytes += size

    def to_send(self, now_ns: int) -> list[bytes]:
        """One frame for all answers, or as many as they need."""
        if self._replies:
            self._out += _frames_of(tuple(self._replies))
            self._unanswered -= len(self._replies)
            self._replies, self._replies_bytes = [], 0
        return super().to_send(now_ns)


def _size_of(reply: Reply) -> int:
    """Of the values in it."""
    changed = (one.item.value for one in reply.changes if one.item is not None)
    return sum(len(held.value) for held in reply.found) + sum(map(len, changed))


def _frames_of(replies: tuple[Reply, ...]) -> list[bytes]:
    """One answer always fits a frame; many large ones do not."""
    data = encode_frame(Replies(replies))
    if len(data) <= FRAME_BYTES_MAX or len(replies) == 1:
        return [data]
    half = len(replies) // 2
    return _frames_of(replies[:half]) + _frames_of(replies[half:])


def unexpected(frame: Frame, expected: str) -> RemoteProtocolError:
    """A frame that has no place here."""
    return RemoteProtocolError(f"found {type(frame).__name__.lower()}, expected {expected}")
