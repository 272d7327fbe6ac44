"""Who can vouch for what: keys stay outside, where the real ones are made of files."""

from __future__ import annotations

from typing import Protocol, TypeVar

import msgspec

from gateway.cluster.consensus.pbft.messages import (
    Checkpoint,
    NewView,
    Reply,
    Request,
    ViewChange,
    signed_part,
)
from gateway.cluster.consensus.strategy import NodeId

SignedT = TypeVar("SignedT", Request, Checkpoint, ViewChange, NewView, Reply)


class Keys(Protocol):
    """One member's own, and what it knows of others. All of it holds for one group only."""

    def code(self, to: NodeId, body: bytes) -> bytes:
        """A code that only these two members can make. Raises `KeyError` for a stranger."""
        ...

    def is_code(self, sender: NodeId, body: bytes, code: bytes) -> bool:
        """Whether `sender` made it for us."""
        ...

    def sign(self, body: bytes) -> bytes:
        """What everybody can check, and nobody else can make."""
        ...

    def is_signature(self, who: int, body: bytes, signature: bytes) -> bool:
        """Whether a member or client, whom we know, made it."""
        ...


def signed(message: SignedT, keys: Keys) -> SignedT:
    """It, with our signature."""
    return msgspec.structs.replace(message, signature=keys.sign(signed_part(message)))


def is_true(message: Request | Checkpoint | ViewChange | NewView | Reply, who: int, keys: Keys) -> bool:
    """Whether it was signed by him."""
    return keys.is_signature(who, signed_part(message), message.signature)
