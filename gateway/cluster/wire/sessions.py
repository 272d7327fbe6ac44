"""The two ends of a connection to a member. The connecting end sends, and the other end only responds.

Two members therefore have two connections, and neither waits for the other's.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.wire.frames import (
    FRAME_BYTES_MAX,
    Asks,
    ClientHello,
    ClientRequest,
    Condition,
    Frame,
    FrameReader,
    Hello,
    Mark,
    Messages,
    Part,
    Piece,
    Replies,
    Reply,
    SnapshotAck,
    Welcome,
    encode_frame,
)
from gateway.cluster.wire.releases import Release
from gateway.cluster.wire.send_queue import SendQueue
from gateway.cluster.wire.send_window import SendWindow
from gateway.core.errors import RemoteProtocolError
from gateway.core.formats import FORMATS
from gateway.core.session import Address

QUEUE_BYTES_MAX: Final = 32 << 20  # messages queued for one member; above this limit, new ones are dropped
_URGENT_RESERVE_BYTES: Final = 64 << 10  # so that a queue full of data still accepts heartbeats
HELLO_BYTES_MAX: Final = 4096  # frame size limit until the peer has identified itself
PART_BYTES: Final = 128 << 10  # arrives within `TIMEOUT_NS` at 256 kbit/s
SNAPSHOT_BYTES_MAX: Final = 1 << 30
TIMEOUT_NS: Final = 10_000_000_000  # timeout for a hello, a response or the next part of a snapshot
# Limit (Cluster): Pending requests of one client.
# Beyond: The connection is closed.
PENDING_REQUESTS_MAX: Final = 4096  # pending requests per client
REPLIES_BYTES_MAX: Final = 64 << 20  # unsent responses per client; beyond this, the client must retry


class Accepted(msgspec.Struct, frozen=True):
    """Event: the peer accepted the handshake. `leader` is the leader that it knows."""

    leader: int = 0


class Rejected(msgspec.Struct, frozen=True):
    """Event: the peer rejected the handshake."""

    reason: str


class Received(msgspec.Struct, frozen=True):
    """Event: messages from a member have arrived."""

    sender: int
    messages: tuple[tuple[int, bytes], ...]
    records: int = 0  # number of durable records in the sender's log
    condition: Condition | None = None


class SnapshotReceived(msgspec.Struct, frozen=True):
    """Event: a snapshot from the leader has arrived. Acknowledge it with `Receiver.acknowledge_snapshot`."""

    sender: int
    group: int
    term: int
    data: bytes


class SnapshotAcknowledged(msgspec.Struct, frozen=True):
    """Event: the peer has stored the snapshot durably."""


class PartSent(msgspec.Struct, frozen=True):
    """Event: a part of a snapshot has been sent, and the next one is ready."""


class Delivered(msgspec.Struct, frozen=True):
    """Event: data has reached the peer, so messages that were held back can be sent."""


class RequestsReceived(msgspec.Struct, frozen=True):
    """Event: requests from a client have arrived. Respond to each with `Receiver.reply`."""

    asks: tuple[ClientRequest, ...]


class RepliesReceived(msgspec.Struct, frozen=True):
    """Event: responses from a member have arrived."""

    replies: tuple[Reply, ...]


Event: TypeAlias = (
    Accepted
    | Rejected
    | Received
    | SnapshotReceived
    | SnapshotAcknowledged
    | PartSent
    | Delivered
    | RequestsReceived
    | RepliesReceived
)


class BaseSession:
    """The base class of these sessions, with no deadlines and no reaction to a drained send buffer."""

    def __init__(self) -> None:
        self._reader = FrameReader()
        self._out: list[bytes] = []

    def to_send(self, now_ns: int) -> list[bytes]:  # noqa: ARG002 - required by `Session`
        """Return and clear the pending output. See `Session.to_send`."""
        output, self._out = self._out, []
        return output

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Reset the state after the connection is lost. See `Session.lost`."""
        self._reader = FrameReader()
        self._out.clear()
        return []

    def deadline_ns(self) -> int | None:
        """Return None, because this session has no deadline."""
        return None

    def on_deadline(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Handle a deadline, which produces no events. See `Session.on_deadline`."""
        return []


class Sender(BaseSession):
    """The sending end of the connection to one member.

    It survives reconnects, but queued messages are dropped.
    """

    def __init__(self, hello: Hello) -> None:
        super().__init__()
        self.hello = hello  # sent at the start of the next connection
        self.records = 0  # number of durable records in the local log
        self._condition: Condition | None = None
        self.is_accepted = False
        self.welcome = Welcome()  # the peer's last response to the hello
        self.queue = SendQueue()
        self._window: SendWindow | None = None  # None for a peer that is too old to echo marks
        self._hello_ns = 0
        self.dropped = 0  # number of dropped messages

    def connect(self) -> None:
        """Queue the hello once the connection is open."""
        self._out.append(encode_frame(self.hello))

    def post(self, group: int, message: bytes, *, is_urgent: bool = False) -> bool:
        """Queue a message, to be batched with others until the next flush. Return False if it is dropped.

        An urgent message overtakes those that wait for a slow line.
        """
        bytes_max = QUEUE_BYTES_MAX + (_URGENT_RESERVE_BYTES if is_urgent else 0)
        if not self.is_accepted or self.queue.size_bytes + len(message) > bytes_max:
            self.dropped += 1
            return False
        self.queue.add(group, message, is_urgent=is_urgent)
        return True

    def send_condition(self, condition: Condition) -> None:
        """Send this member's status with the next frame."""
        if self.is_accepted:
            self._condition = condition

    @property
    def waiting_bytes(self) -> int:
        """The total size of the queued messages."""
        return self.queue.size_bytes

    @property
    def is_waiting(self) -> bool:
        """Whether there is something to send."""
        return bool(self.queue) or self._condition is not None

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the pending output, with as many of the queued messages as the window allows."""
        if self._out:
            self._hello_ns = now_ns
        if self.is_waiting:
            self._out += self.queue.frames(self._window, self.records, self._condition, now_ns)
            self._condition = None
        return super().to_send(now_ns)

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Process received bytes and return the resulting events. See `Session.receive`."""
        events: list[Event] = []
        for frame in self._reader.read(data):
            if isinstance(frame, Mark) and self._window is not None:
                self._window.on_echo(frame, now_ns)
                if self.queue:
                    events.append(Delivered())
                continue
            if not isinstance(frame, Welcome) or self.is_accepted:
                raise unexpected_frame_error(frame, "a single welcome")
            self._window = SendWindow(now_ns - self._hello_ns) if frame.echoes_marks else None
            self.is_accepted, self.welcome = not frame.refusal, frame
            events.append(Rejected(frame.refusal) if frame.refusal else Accepted(frame.leader))
        return events

    def lost(self, now_ns: int) -> list[Event]:
        """Reset the state after the connection is lost. See `Session.lost`."""
        self.is_accepted = False
        self.dropped += len(self.queue)
        self.queue, self._window, self._condition = SendQueue(), None, None
        return super().lost(now_ns)


class SnapshotSender(BaseSession):
    """The sending end of a connection that transfers one snapshot."""

    def __init__(self, hello: Hello, data: bytes, now_ns: int) -> None:
        super().__init__()
        self._hello: Final = hello
        self._data: Final = data
        self._at = 0
        self._window: SendWindow | None = None  # None until the peer has accepted
        self._hello_ns = now_ns
        self._until_ns = now_ns + TIMEOUT_NS

    def connect(self) -> None:
        """Queue the hello once the connection is open."""
        self._out.append(encode_frame(self._hello))

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return up to `PART_BYTES` of the snapshot. More follows as the send buffer drains."""
        if self._out:
            self._hello_ns = now_ns
        window, end = self._window, self._at + PART_BYTES
        while window is not None and self._may_send() and self._at < end:
            part = self._data[self._at : self._at + min(PART_BYTES, window.step_bytes)]
            self._at += len(part)
            self._until_ns = now_ns + TIMEOUT_NS
            self._out.append(window.count(encode_frame(Part(part)), now_ns))
        return super().to_send(now_ns)

    def _may_send(self) -> bool:
        return self._window is not None and self._window.free_bytes > 0 and self._at < len(self._data)

    def on_send_progress(self, now_ns: int) -> None:
        """Restart the timeout, because the peer is still receiving. See `Pump`."""
        self._until_ns = now_ns + TIMEOUT_NS

    def sent(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Report that more parts follow: the pump calls `to_send` again only after an event."""
        return [PartSent()] if self._may_send() else []

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Process received bytes and return the resulting events. See `Session.receive`."""
        events: list[Event] = []
        for frame in self._reader.read(data):
            if isinstance(frame, Welcome) and self._window is None:
                self._window = None if frame.refusal else SendWindow(now_ns - self._hello_ns)
                events.append(Rejected(frame.refusal) if frame.refusal else Accepted(frame.leader))
            elif isinstance(frame, Mark) and self._window is not None:
                self._window.on_echo(frame, now_ns)
                self.on_send_progress(now_ns)
            elif isinstance(frame, SnapshotAck) and self._at == len(self._data):
                events.append(SnapshotAcknowledged())
            else:
                raise unexpected_frame_error(frame, "a welcome, then the acknowledgement of the snapshot")
        return events

    def deadline_ns(self) -> int | None:
        """Return the time by which the peer must respond or accept the next part."""
        return self._until_ns

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Raise `RemoteProtocolError`, unless the transfer has made progress in the meantime."""
        if now_ns < self._until_ns:
            return []
        raise RemoteProtocolError(f"no response within {TIMEOUT_NS // 10**9} s")


class Receiver(BaseSession):
    """The accepting end of a connection.

    It receives a member's messages, one snapshot, or a client's requests.
    """

    def __init__(
        self,
        check_hello: Callable[[Hello | ClientHello], str],
        now_ns: int,
        *,
        leader: Callable[[], int] = lambda: 0,
        release: Release | None = None,
    ) -> None:
        """Create the receiver.

        `check_hello(hello)` returns the reason for rejecting the peer, or an empty string to accept it.
        `release` is announced to members.
        """
        super().__init__()
        self._reader = FrameReader(HELLO_BYTES_MAX)
        self._check_hello: Final = check_hello
        self._leader: Final = leader
        self._release: Final = release
        self._hello: Hello | ClientHello | None = None
        self._parts: list[bytes] = []
        self._missing = 0
        self._pieces = bytearray()  # the beginning of a large message
        self._until_ns: int | None = now_ns + TIMEOUT_NS
        self._is_rejected = False
        self._replies: list[Reply] = []
        self._replies_bytes = 0  # total size of the values in `_replies`
        self._pending_count = 0  # includes requests whose response is queued but not yet sent

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Process received bytes and return the resulting events. See `Session.receive`."""
        events: list[Event] = []
        for frame in self._reader.read(data):
            hello = self._hello
            if hello is None:
                self._handle_hello(frame)
            elif isinstance(hello, ClientHello):
                events.append(self._accept_requests(frame))
            elif isinstance(frame, Messages) and not hello.size:
                events.append(Received(hello.sender, frame.messages, frame.records, frame.condition))
            elif isinstance(frame, Piece) and not hello.size:
                events.append(Received(hello.sender, self._add_piece(frame), frame.records))
            elif isinstance(frame, Mark):
                self._out.append(encode_frame(frame))
            elif isinstance(frame, Part) and 0 < len(frame.data) <= self._missing:
                self._until_ns = now_ns + TIMEOUT_NS
                if snapshot := self._add_part(frame):
                    self._until_ns = None  # now the sender waits for the acknowledgement
                    events.append(SnapshotReceived(hello.sender, hello.group, hello.term, snapshot))
            else:
                raise unexpected_frame_error(frame, "parts of a snapshot" if hello.size else "messages")
        return events

    @property
    def is_accepted(self) -> bool:
        """Whether the other end has sent a hello that was accepted."""
        return self._hello is not None

    @property
    def is_busy(self) -> bool:
        """Whether this is a member's connection, which is always in use, or a client is waiting for a
        response.
        """
        return isinstance(self._hello, Hello) or bool(self._pending_count)

    @property
    def is_within_message(self) -> bool:
        """Whether a large message has begun to arrive."""
        return bool(self._pieces)

    def _add_piece(self, piece: Piece) -> tuple[tuple[int, bytes], ...]:
        """Add a piece. Return the group and the complete message after the last piece, otherwise nothing."""
        self._pieces += piece.data
        if (size := len(self._pieces)) > QUEUE_BYTES_MAX:
            raise RemoteProtocolError(f"message: found {size} bytes, expected at most {QUEUE_BYTES_MAX}")
        if not piece.is_last:
            return ()
        message, self._pieces = bytes(self._pieces), bytearray()
        return ((piece.group, message),)

    def _add_part(self, part: Part) -> bytes:
        """Add a part. Return the complete snapshot after the last part, otherwise empty bytes."""
        self._parts.append(part.data)
        self._missing -= len(part.data)
        if self._missing:
            return b""
        snapshot = b"".join(self._parts)
        self._parts = []
        return snapshot

    def _accept_requests(self, frame: Frame) -> RequestsReceived:
        if not isinstance(frame, Asks):
            raise unexpected_frame_error(frame, "client requests")
        self._pending_count += len(frame.asks)
        if self._pending_count > PENDING_REQUESTS_MAX:
            raise RemoteProtocolError(
                f"found {self._pending_count} pending requests, expected at most {PENDING_REQUESTS_MAX}"
            )
        return RequestsReceived(frame.asks)

    def _handle_hello(self, frame: Frame) -> None:
        if self._is_rejected or not isinstance(frame, Hello | ClientHello):
            raise unexpected_frame_error(frame, "nothing more" if self._is_rejected else "a hello")
        reason = self._check_hello(frame)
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
        serves_caches = isinstance(frame, ClientHello) and frame.knows_caches
        is_member = isinstance(frame, Hello) and not reason
        release = self._release if is_member else None
        self._out.append(encode_frame(Welcome(reason, self._leader(), serves_caches, is_member, release)))
        if reason:
            self._is_rejected = True  # a peer that stays connected or sends more is disconnected
            return
        self._hello, self._missing = frame, size
        self._reader.bytes_max = FRAME_BYTES_MAX
        if not size:
            self._until_ns = None

    def deadline_ns(self) -> int | None:
        """Return the deadline for the hello or for the next part of a snapshot, or None."""
        return self._until_ns

    def on_deadline(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Raise `RemoteProtocolError`, because the peer has timed out."""
        expected = "a hello" if self._hello is None else "more of the snapshot"
        raise RemoteProtocolError(f"found nothing for {TIMEOUT_NS // 10**9} s, expected {expected}")

    def acknowledge_snapshot(self) -> None:
        """Acknowledge that the snapshot is durable."""
        self._out.append(encode_frame(SnapshotAck()))

    def reply(self, reply: Reply) -> None:
        """Queue a response to a client, to be batched with others until the next flush."""
        size = _size_of(reply) if reply.found or reply.changes else 0  # most replies carry no values
        if size and self._replies_bytes + size > REPLIES_BYTES_MAX:
            reply, size = (
                Reply(
                    reply.id, None, f"response buffer is full: {self._replies_bytes} bytes are already queued"
                ),
                0,
            )
        self._replies.append(reply)
        self._replies_bytes += size

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return the pending output, with the queued responses in as few frames as possible."""
        if self._replies:
            self._out += _encode_replies(tuple(self._replies))
            self._pending_count -= len(self._replies)
            self._replies, self._replies_bytes = [], 0
        return super().to_send(now_ns)


def _size_of(reply: Reply) -> int:
    """Return the total size of the values in a reply."""
    changed = (change.item.value for change in reply.changes if change.item is not None)
    return sum(len(item.value) for item in reply.found) + sum(map(len, changed))


def _encode_replies(replies: tuple[Reply, ...]) -> list[bytes]:
    """Encode replies, splitting them over several frames if necessary.

    A single reply always fits in one frame.
    """
    data = encode_frame(Replies(replies))
    if len(data) <= FRAME_BYTES_MAX or len(replies) == 1:
        return [data]
    half = len(replies) // 2
    return _encode_replies(replies[:half]) + _encode_replies(replies[half:])


def unexpected_frame_error(frame: Frame, expected: str) -> RemoteProtocolError:
    """Return the error for a frame that is not valid at this point."""
    return RemoteProtocolError(f"found {type(frame).__name__.lower()}, expected {expected}")
