"""What travels to a member: `length u32, big endian | MessagePack`, one of the messages below.

Members greet with `Hello`, clients with `Greeting`; both are welcome, or told why not.
"""

from __future__ import annotations

import struct
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.wire.changes import Change, Follow
from gateway.cluster.wire.commands import Operation, Outcome
from gateway.cluster.wire.files import FileAsk
from gateway.cluster.wire.runs import Run, Seen
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import RemoteProtocolError
from gateway.core.formats import FORMATS

VERSION: Final = FORMATS["members"].oldest  # in a hello, so that each release can read the hello itself
# Limit (Cluster): One frame between members.
# Beyond: The connection is closed.
FRAME_BYTES_MAX: Final = 16 << 20  # ours: an entry of 1 MB, batched, with room for what is to come
_LENGTH: Final = struct.Struct(">I")


class Hello(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """The first frame of whoever connects. With `size` above 0 a snapshot of so many bytes follows."""

    version: int
    cluster: str
    sender: int
    to: int
    group: int = 0
    term: int = 0
    size: int = 0
    runs: tuple[Run, ...] = ()  # of the sender, newest last; none from a release without them
    records: int = 0  # of its log that are durable
    seen: Seen | None = None  # of the receiver
    newest: int = 0  # the sender speaks the versions from `version` up to this one; 0: only `version`
    origin: str | None = None  # digest of the snapshot that its cluster began with, or ""; None: unknown
    restore: int = 0  # random number of the `gateway cluster restore` that created the sender; 0: none did
    is_provisional: bool = False  # the sender takes no part now: another member may still object to it


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The first frame back: why not, where `refusal` says something."""

    refusal: str = ""
    leader: int = 0  # for clients: who leads, where that is known; asked there, one way is saved


class Condition(msgspec.Struct, frozen=True, array_like=True):
    """How the sender is, and what it knows of the receiver."""

    applied: int  # entries
    trouble: str = ""  # why it does not do its part, for people
    removed_at: int = 0  # the receiver takes no part, as of this entry; 0: it does, or nothing is known


class Messages(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Everything for one member that came up at once, of all groups: (group, what its algorithm says)."""

    messages: tuple[tuple[int, bytes], ...]
    records: int = 0  # of the sender's log that are durable
    condition: Condition | None = None  # now and then


class Part(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Bytes of a snapshot, in order."""

    data: bytes


class Taken(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The snapshot is durable at the receiver."""


class Greeting(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The first frame of a client, which is no member."""

    version: int
    cluster: str


class Look(msgspec.Struct, frozen=True, array_like=True, tag=64):
    """Keys from `first` up to and without `end`, or `first` alone where `end` is empty, as of now."""

    first: bytes
    end: bytes = b""
    limit: int = 1


class Signed(msgspec.Struct, frozen=True, array_like=True, tag=65):
    """What a client signed, who trusts no single member: a `Request` of `gateway.cluster.consensus.pbft`."""

    request: bytes


class Vouch(msgspec.Struct, frozen=True, array_like=True, tag=67):
    """A `Follow` of a client who trusts no single member: the answer bears a code made for him."""

    follow: Follow
    client: int
    timestamp: int  # of the question, rising: an old answer answers nothing


class Ask(msgspec.Struct, frozen=True, array_like=True):
    """What a client wants. `id` is its own, to tell answers apart; the rest is as in `Request`."""

    id: int
    what: Operation | Look | Signed | Follow | Vouch | FileAsk
    session: int = 0
    serial: int = 0
    settled: int = 0


class Asks(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Everything that a client came to want at once."""

    asks: tuple[Ask, ...]


class Held(msgspec.Struct, frozen=True, array_like=True):
    """A key, what it holds, and the revision that changed it last."""

    key: bytes
    value: bytes
    revision: int
    created: int = 0  # the revision since which the key is there; 0 from a release that does not say
    lease: int = 0


class Reply(msgspec.Struct, frozen=True, array_like=True):
    """The answer to the `Ask` of that id: an outcome, else why there is none."""

    id: int
    outcome: Outcome | None
    reason: str = ""
    is_unknown: bool = False  # it may have happened, or happen still; else it did not and will not
    found: tuple[Held, ...] = ()
    signed: bytes = (
        b""  # where that was `Signed`: a `Reply` of `gateway.cluster.consensus.pbft`; `Vouch`: a code
    )
    changes: tuple[Change, ...] = ()  # where that was `Follow`; all up to the outcome's revision, and more
    changed: int = 0  # where that was `Look`: the newest revision at which a key changed


class Replies(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Answers that came up at once."""

    replies: tuple[Reply, ...]


Frame: TypeAlias = Hello | Welcome | Messages | Part | Taken | Greeting | Asks | Replies
_ENCODER: Final = msgspec.msgpack.Encoder()
_DECODER: Final = msgspec.msgpack.Decoder(Frame)


def encode_frame(frame: Frame) -> bytes:
    """The bytes of one frame."""
    body = _ENCODER.encode(frame)
    return _LENGTH.pack(len(body)) + body


class FrameReader:
    """Frames out of a stream of bytes, however it is cut."""

    def __init__(self, bytes_max: int = FRAME_BYTES_MAX) -> None:
        self._buffer = bytearray()
        self.bytes_max = bytes_max

    def read(self, data: bytes) -> list[Frame]:
        """The frames that are whole now. Raises `RemoteProtocolError`; nothing can follow that."""
        buffer: bytes | bytearray = data
        if self._buffer:  # hardly ever: most come whole
            self._buffer += data
            buffer = self._buffer
        found: list[Frame] = []
        start = 0
        while len(buffer) - start >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(buffer, start)
            if length > self.bytes_max:
                raise RemoteProtocolError(f"frame: found {length} bytes, expected at most {self.bytes_max}")
            end = start + _LENGTH.size + length
            if len(buffer) < end:
                break
            try:
                found.append(_DECODER.decode(memoryview(buffer)[start + _LENGTH.size : end]))
            except DECODE_ERRORS as error:
                raise RemoteProtocolError(f"frame of {length} bytes: {error}") from error
            start = end
        if buffer is data:
            self._buffer += data[start:]
        elif start:
            del self._buffer[:start]
        return found
