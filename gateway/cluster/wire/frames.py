"""The frames exchanged with a member: `length u32, big endian | MessagePack`, holding one of the messages
below.

Members start with `Hello` and clients with `ClientHello`. The response is a `Welcome`, which may give a
reason
for rejection.
"""

from __future__ import annotations

import struct
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.wire.caching import CacheRequest
from gateway.cluster.wire.changes import Change, Follow
from gateway.cluster.wire.commands import Operation, Outcome
from gateway.cluster.wire.files import FileRequest
from gateway.cluster.wire.releases import Release
from gateway.cluster.wire.runs import Run, Seen
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError
from gateway.core.formats import FORMATS

# sent in a hello, so that every release can parse the hello itself
VERSION: Final = FORMATS["members"].oldest
# Limit (Cluster): One frame between members.
# Beyond: The connection is closed.
FRAME_BYTES_MAX: Final = 16 << 20  # this project's choice: a batch of 1 MB entries, with headroom
_LENGTH: Final = struct.Struct(">I")


class Hello(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The first frame from a connecting member.

    If `size` is above 0, a snapshot of that many bytes follows.
    """

    version: int
    cluster: str
    sender: int
    to: int
    group: int = 0
    term: int = 0
    size: int = 0
    runs: tuple[Run, ...] = ()  # the sender's runs, newest last
    records: int = 0  # number of durable records in the sender's log
    seen: Seen | None = None  # what the sender last saw of the receiver
    newest: int = 0  # the sender supports the versions from `version` up to this one; 0: only `version`
    origin: str | None = None  # digest of the snapshot that its cluster started from, or ""; None: unknown
    restore: int = 0  # random number of the `gateway cluster restore` that created the sender; 0: none did
    # the sender is not participating yet, because another member may still reject it
    is_provisional: bool = False


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The response to the first frame. A non-empty `refusal` is the reason why the connection is rejected."""

    refusal: str = ""
    leader: int = 0  # for clients: the leader, if known; sending requests there saves a hop
    serves_caches: bool | None = None  # for clients that know of it: the member supports `CacheRequest`
    echoes_marks: bool = False  # for members: the receiver supports `Mark` and `Piece`
    release: Release | None = None  # for members: what the receiver runs; None up to release 0.4.0


class Condition(msgspec.Struct, frozen=True, array_like=True):
    """The sender's status, and what it knows about the receiver."""

    applied: int  # number of applied entries
    trouble: str = ""  # human-readable reason why the sender is not working properly
    # index of the entry that removed the receiver; 0 if it is a member or this is unknown
    removed_at: int = 0
    lacks_files: bool = False  # it has yet to fetch a file that the store refers to


class Messages(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A batch of consensus messages for one member, from all groups, as pairs of (group, message)."""

    messages: tuple[tuple[int, bytes], ...]
    records: int = 0  # number of durable records in the sender's log
    condition: Condition | None = None  # sent periodically


class Piece(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """The next piece of a large message. `Messages` may come between its pieces."""

    group: int
    data: bytes
    is_last: bool
    records: int  # as in `Messages`


class Mark(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """A position in the sender's stream, which the receiver echoes. See `SendWindow`."""

    offset: int


class Part(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """The next chunk of a snapshot."""

    data: bytes


class SnapshotAck(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The acknowledgement that the snapshot is durable at the receiver."""


class ClientHello(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The first frame from a client that is not a member."""

    version: int
    cluster: str
    knows_caches: bool = False  # the client reads `Welcome.serves_caches`


class RangeRequest(msgspec.Struct, frozen=True, array_like=True, tag=64):
    """A request to read the current keys from `first` up to but excluding `end`, or only `first` if `end` is
    empty.
    """

    first: bytes
    end: bytes = b""
    limit: int = 1


class Signed(msgspec.Struct, frozen=True, array_like=True, tag=65):
    """A signed `Request` of `gateway.cluster.consensus.pbft`, from a client that trusts no single member."""

    request: bytes


class Vouch(msgspec.Struct, frozen=True, array_like=True, tag=67):
    """A `Follow` from a client that trusts no single member.

    The response has an authentication code for that client.
    """

    follow: Follow
    client: int
    timestamp: int  # increases with each request, so that an old response cannot be replayed


class ClientRequest(msgspec.Struct, frozen=True, array_like=True):
    """A client's request.

    The client chooses `id` to match the response; the other fields are as in `Request`.
    """

    id: int
    what: Operation | RangeRequest | Signed | Follow | Vouch | FileRequest | CacheRequest
    session: int = 0
    serial: int = 0
    settled: int = 0


class Asks(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A batch of requests from one client."""

    asks: tuple[ClientRequest, ...]


class KeyValue(msgspec.Struct, frozen=True, array_like=True):
    """A key with its value and the revision of its last change."""

    key: bytes
    value: bytes
    revision: int
    created: int = 0  # revision at which the key was created; 0 in a brief response
    lease: int = 0


class Reply(msgspec.Struct, frozen=True, array_like=True):
    """The response to the `ClientRequest` with the same ID: an outcome, or the reason why there is none."""

    id: int
    outcome: Outcome | None
    reason: str = ""
    is_unknown: bool = False  # the request may have been applied or may still be; if false, it never will be
    found: tuple[KeyValue, ...] = ()
    signed: bytes = b""  # for `Signed`: a `Reply` of `gateway.cluster.consensus.pbft`; for `Vouch`: the code
    changes: tuple[Change, ...] = ()  # for `Follow`: all changes up to the outcome's revision, possibly more
    changed: int = 0  # for `RangeRequest`: the newest revision at which any key changed


class Replies(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """A batch of responses."""

    replies: tuple[Reply, ...]


Frame: TypeAlias = (
    Hello | Welcome | Messages | Piece | Mark | Part | SnapshotAck | ClientHello | Asks | Replies
)
_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = msgspec.msgpack.Decoder(Frame)


def encode_frame(frame: Frame) -> bytes:
    """Encode a frame with its length prefix."""
    body = _ENCODER.encode(frame)
    return _LENGTH.pack(len(body)) + body


class FrameReader:
    """An incremental parser that extracts frames from a byte stream."""

    def __init__(self, bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._buffer = bytearray()
        self.bytes_max = bytes_max

    def read(self, data: bytes) -> list[Frame]:
        """Add received bytes and return the frames that are now complete.

        Raises `RemoteProtocolError`, after which the stream cannot be read further.
        """
        buffer: bytes | bytearray = data
        if self._buffer:  # rare: most frames arrive in one piece
            self._buffer += data
            buffer = self._buffer
        frames: list[Frame] = []
        start = 0
        while len(buffer) - start >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(buffer, start)
            if length > self.bytes_max:
                raise RemoteProtocolError(f"frame: found {length} bytes, expected at most {self.bytes_max}")
            end = start + _LENGTH.size + length
            if len(buffer) < end:
                break
            try:
                frames.append(_DECODER.decode(memoryview(buffer)[start + _LENGTH.size : end]))
            except DECODE_ERRORS as error:
                raise RemoteProtocolError(f"frame of {length} bytes: {error}") from error
            start = end
        if buffer is data:
            self._buffer += data[start:]
        elif start:
            del self._buffer[:start]
        return frames
