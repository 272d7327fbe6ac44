"""What PBFT members say (Castro and Liskov, "Practical Byzantine Fault Tolerance", OSDI 1999).

Every message travels in a `Sealed`, with a code that only its sender and its receiver can make. What is shown
to others beside that bears a signature.
"""

from __future__ import annotations

import hashlib
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.core.decoding import DECODE_ERRORS

NULL: Final = hashlib.sha256(b"").digest()
"""The digest of the null request, whose execution is a no-op (section 4.4)."""


class Opinion(msgspec.Struct, frozen=True, array_like=True):
    """Whether somebody should take part, as a member says: what a quorum says is done."""

    member: NodeId
    takes_part: bool


class Request(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Commands of one client, carried out in order and once per timestamp (section 4.1).

    None at all: a checkpoint is wanted behind this request.
    """

    client: int  # a member, or somebody whose key the members know
    timestamp: int
    commands: tuple[bytes, ...]
    signature: bytes = b""
    opinions: tuple[Opinion, ...] = ()  # of a member


class PrePrepare(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The primary gives a batch of requests a slot: the paper's sequence number."""

    view: int
    slot: int
    digest: bytes
    batch: bytes  # an encoded `Batch`; empty for the null request


class Prepare(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A backup took a pre-prepare."""

    view: int
    slot: int
    digest: bytes


class Commit(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """It is prepared here."""

    view: int
    slot: int
    digest: bytes


class Checkpoint(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The digest of a member's state after a slot. Signed: a quorum of them proves the state."""

    slot: int
    digest: bytes
    member: NodeId
    signature: bytes = b""


class Claim(msgspec.Struct, frozen=True, array_like=True, order=True):
    """That something had this place: in the slot, in that view."""

    slot: int
    view: int
    digest: bytes


class ViewChange(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """A member gives up the primary before `view`. Signed.

    As votes are no proof to others where they bear codes and no signatures, the sets are those of the
    version of 2002: P, what prepared, and Q, what was pre-prepared; C is `proof`.
    """

    view: int
    member: NodeId
    stable: int
    proof: tuple[Checkpoint, ...]
    prepared: tuple[Claim, ...]
    seen: tuple[Claim, ...]
    signature: bytes = b""


class NewView(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The primary of a new view begins it. Signed, so that anybody can pass it on.

    `chosen` is the paper's O: a digest for each slot above the newest stable checkpoint of `changes`.
    """

    view: int
    changes: tuple[ViewChange, ...]
    chosen: tuple[bytes, ...]
    signature: bytes = b""


class Status(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Where a member stands, so that others send again what it misses."""

    view: int
    is_active: bool  # whether it takes part in that view, or waits for it to begin
    stable: int
    executed: int
    wanted: int = 0  # the earliest view that it is content with: `view`, or a later one


class Proof(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """Checkpoints of others, signed by them."""

    checkpoints: tuple[Checkpoint, ...]


class WantBatch(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """A batch is missing of which the digest is known."""

    slot: int
    digest: bytes


class GotBatch(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """It; the digest says whether it is true."""

    slot: int
    batch: bytes


class WantState(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """A member is behind what the others still remember, and asks for a snapshot."""

    after: int


class Done(msgspec.Struct, frozen=True, array_like=True, tag=13):
    """A slot was carried out here. f + 1 of them are enough for who missed the votes: one is honest."""

    slot: int
    digest: bytes


class Reply(msgspec.Struct, frozen=True, array_like=True, tag=64):
    """To a client: what became of its request. Signed: f + 1 that agree are the truth (section 4.1)."""

    view: int
    client: int
    timestamp: int
    member: NodeId
    result: bytes
    signature: bytes = b""


Message: TypeAlias = (
    Request | PrePrepare | Prepare | Commit | Checkpoint | ViewChange | NewView | Status | Proof | WantBatch
    | GotBatch | WantState | Done
)  # fmt: skip
Signed: TypeAlias = Request | Checkpoint | ViewChange | NewView | Reply


class Sealed(msgspec.Struct, frozen=True, array_like=True):
    """A message on its way to one member."""

    body: bytes
    code: bytes


class Batch(msgspec.Struct, frozen=True, array_like=True):
    """What one slot decides. `time_ms`: the primary's clock, which members only took within bounds."""

    time_ms: int
    requests: tuple[Request, ...]


ENCODER: Final = msgspec.msgpack.Encoder()
DECODER: Final = msgspec.msgpack.Decoder(Message)
_REQUEST: Final = msgspec.msgpack.Decoder(Request)
_BATCH: Final = msgspec.msgpack.Decoder(Batch)


def digest_of(data: bytes) -> bytes:
    """What stands for it in messages."""
    return hashlib.sha256(data).digest()


def signed_part(message: Signed) -> bytes:
    """What a signature is made over: all but itself, its kind included."""
    return ENCODER.encode(msgspec.structs.replace(message, signature=b""))


def decode_request(data: bytes) -> Request | None:
    """What a client sent; None for anything else."""
    try:
        return _REQUEST.decode(data)
    except DECODE_ERRORS:
        return None


def decode_batch(data: bytes) -> Batch:
    """The other way of `ENCODER.encode`. Raises one of `DECODE_ERRORS`."""
    return _BATCH.decode(data) if data else Batch(0, ())
