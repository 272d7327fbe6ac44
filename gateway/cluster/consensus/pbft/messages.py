"""PBFT messages (Castro and Liskov, "Practical Byzantine Fault Tolerance", OSDI 1999).

Every message is wrapped in a `Sealed`, with a MAC that only its sender and receiver can compute. Messages
that are passed on to third parties are also signed.
"""

from __future__ import annotations

import hashlib
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.core.encoding.decoding import DECODE_ERRORS

NULL: Final = hashlib.sha256(b"").digest()
"""The digest of the null request, whose execution is a no-op (section 4.4)."""


class MembershipVote(msgspec.Struct, frozen=True, array_like=True):
    """A member's vote on adding or removing `member`. The change happens when a quorum agrees."""

    member: NodeId
    takes_part: bool


class Request(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Commands of one client, executed in order and once per timestamp (section 4.1).

    A request without commands asks for a checkpoint after it.
    """

    client: int  # a member, or a client whose key the members know
    timestamp: int
    commands: tuple[bytes, ...]
    signature: bytes = b""
    opinions: tuple[MembershipVote, ...] = ()  # membership votes, if the client is a member


class PrePrepare(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The primary's assignment of a batch of requests to a slot (the paper's sequence number)."""

    view: int
    slot: int
    digest: bytes
    batch: bytes  # an encoded `Batch`; empty for the null request


class Prepare(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """A backup's vote that it has accepted a pre-prepare."""

    view: int
    slot: int
    digest: bytes


class Commit(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A member's vote that the batch is prepared locally."""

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
    """A statement that the batch with `digest` was assigned to `slot` in `view`."""

    slot: int
    view: int
    digest: bytes


class ViewChange(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """A member's signed notice that it has abandoned the primaries before `view`.

    Votes carry MACs rather than signatures and prove nothing to third parties, so this uses the sets of the
    2002 paper: P is `prepared`, Q (pre-prepared) is `seen`, and C is `proof`.
    """

    view: int
    member: NodeId
    stable: int
    proof: tuple[Checkpoint, ...]
    prepared: tuple[Claim, ...]
    seen: tuple[Claim, ...]
    signature: bytes = b""


class NewView(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The primary's announcement of a new view. Signed, so that any member can forward it.

    `chosen` is the paper's O: a digest for each slot above the newest stable checkpoint of `changes`.
    """

    view: int
    changes: tuple[ViewChange, ...]
    chosen: tuple[bytes, ...]
    signature: bytes = b""


class Status(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """A member's progress, sent so that others can resend what it is missing."""

    view: int
    is_active: bool  # False while the member is waiting for the view to start
    stable: int
    executed: int
    wanted: int = 0  # the lowest view that the member wants to be in: `view` or a later one


class Proof(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """Signed checkpoints forwarded from other members."""

    checkpoints: tuple[Checkpoint, ...]


class WantBatch(msgspec.Struct, frozen=True, array_like=True, tag=10):
    """Request for a missing batch whose digest is known."""

    slot: int
    digest: bytes


class GotBatch(msgspec.Struct, frozen=True, array_like=True, tag=11):
    """Response to `WantBatch`. The receiver verifies the batch against the digest."""

    slot: int
    batch: bytes


class WantState(msgspec.Struct, frozen=True, array_like=True, tag=12):
    """Request for a snapshot from a member that has fallen behind the others' logs."""

    after: int


class Done(msgspec.Struct, frozen=True, array_like=True, tag=13):
    """Notice that the sender executed a slot.

    For a member that missed the votes, f + 1 matching notices are enough, because one of them is honest.
    """

    slot: int
    digest: bytes


class Reply(msgspec.Struct, frozen=True, array_like=True, tag=64):
    """The signed result of a client's request. The client trusts f + 1 matching replies (section 4.1)."""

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
    """An encoded message with the MAC for one receiver."""

    body: bytes
    code: bytes


class Batch(msgspec.Struct, frozen=True, array_like=True):
    """The requests decided in one slot.

    `time_ms` is the primary's clock, which members accept only within bounds.
    """

    time_ms: int
    requests: tuple[Request, ...]


ENCODER: Final = msgspec.msgpack.Encoder()
DECODER: Final = msgspec.msgpack.Decoder(Message)
_REQUEST: Final = msgspec.msgpack.Decoder(Request)
_BATCH: Final = msgspec.msgpack.Decoder(Batch)


def digest_of(data: bytes) -> bytes:
    """Return the SHA-256 digest that identifies `data` in messages."""
    return hashlib.sha256(data).digest()


def signed_part(message: Signed) -> bytes:
    """Return the bytes that a signature covers: the whole message, including its type, without
    the signature.
    """
    return ENCODER.encode(msgspec.structs.replace(message, signature=b""))


def decode_request(data: bytes) -> Request | None:
    """Decode a client's request. Return None if `data` is not a valid request."""
    try:
        return _REQUEST.decode(data)
    except DECODE_ERRORS:
        return None


def decode_batch(data: bytes) -> Batch:
    """Decode a batch encoded with `ENCODER.encode`. Raise one of `DECODE_ERRORS` if it is invalid."""
    return _BATCH.decode(data) if data else Batch(0, ())
