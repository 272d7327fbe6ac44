"""Interface for MACs and signatures.

The implementation, which loads keys from files, is outside this package.
"""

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
    """A member's own keys and those it knows of other members. Valid for one group only."""

    def code(self, to: NodeId, body: bytes) -> bytes:
        """Return the MAC of `body` under the key shared with member `to`.

        Raise `KeyError` for an unknown member.
        """
        ...

    def is_code(self, sender: NodeId, body: bytes, code: bytes) -> bool:
        """Return whether `code` is a valid MAC of `body` from `sender` to this member."""
        ...

    def sign(self, body: bytes) -> bytes:
        """Return this member's signature of `body`, which any member can verify."""
        ...

    def is_signature(self, signer: int, body: bytes, signature: bytes) -> bool:
        """Return whether `signature` is a valid signature of `body` by the given known member or client."""
        ...


def sign_message(message: SignedT, keys: Keys) -> SignedT:
    """Return a copy of `message` with this member's signature."""
    return msgspec.structs.replace(message, signature=keys.sign(signed_part(message)))


def has_valid_signature(
    message: Request | Checkpoint | ViewChange | NewView | Reply, signer: int, keys: Keys
) -> bool:
    """Return whether `message` has a valid signature from the given member or client."""
    return keys.is_signature(signer, signed_part(message), message.signature)
