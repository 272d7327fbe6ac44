"""Remote change of update keys: the group 120 objects and their MACs.

An authority, whose key the outstation knows, certifies a user and wraps the new key; the master forwards
both. The layouts and MAC inputs follow opendnp3's secauth library; `quality.yaml` notes where other sources
differ. Only the mandatory method is implemented: AES-256 key wrap with HMAC-SHA-256.
"""

from __future__ import annotations

import enum
import hashlib
import hmac
import struct
from types import MappingProxyType
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.core.errors import RemoteProtocolError

METHOD: Final = 4
KEY_SIZE: Final = 32  # size in octets of update keys and of the authority's key
CHALLENGE_SIZE: Final = 32
PROOF_SIZES: Final = (16, 32)  # a MAC may be truncated
KEYS_MAX: Final = 4  # update keys that a user may have until one of them is used
FOREVER: Final = 0xFFFF  # the longest validity that can be encoded, in days
SINGLE_USER: Final = 32_768  # the role that has all permissions
_PADDING: Final = 8


class Credential(NamedTuple):
    """A user's update keys, newest first. Several are valid until one of them is used.

    `name`: the user's name at the authority. `until_ms`: when the user's access expires (UTC); 0 means never.
    """

    keys: tuple[bytes, ...]
    name: bytes = b""
    until_ms: int = 0

    def __repr__(self) -> str:
        return f"Credential({len(self.keys)} keys, {self.name!r}, {self.until_ms})"  # keep keys out of logs


class Authority(NamedTuple):
    """The authority that certifies users. `outstation` is the name by which it knows the outstation."""

    key: bytes
    outstation: bytes

    def __repr__(self) -> str:
        return f"Authority({self.outstation!r})"


class Operation(enum.IntEnum):
    """The operation in a user status change."""

    ADD = 1
    DELETE = 2
    CHANGE = 3


class UserStatus(NamedTuple):
    """Variation 10: a user status certified by the authority and valid for `days`.

    `sequence` increases with each change.
    """

    method: int
    operation: int
    sequence: int
    role: int
    days: int
    name: bytes
    public_key: bytes = b""
    proof: bytes = b""


class KeyRequest(NamedTuple):
    """Variation 11: the master's request to change a user's update key."""

    method: int
    name: bytes
    challenge: bytes


class KeyReply(NamedTuple):
    """Variation 12: the user's number, and the sequence number and challenge that the key change must use."""

    sequence: int
    user: int
    challenge: bytes


class NewKey(NamedTuple):
    """Variation 13: the new key, wrapped with the authority's key."""

    sequence: int
    user: int
    wrapped: bytes


class Confirmation(NamedTuple):
    """Variation 15: proof that the sender has the new key."""

    proof: bytes


Object: TypeAlias = UserStatus | KeyRequest | KeyReply | NewKey | Confirmation
_LAYOUTS: Final = MappingProxyType(
    {
        10: (UserStatus, struct.Struct("<BBIHHHHH"), 3),
        11: (KeyRequest, struct.Struct("<BHH"), 2),
        12: (KeyReply, struct.Struct("<IHH"), 1),
        13: (NewKey, struct.Struct("<IHH"), 1),
    }
)
"""For each variation: its class, its fixed header, and the number of octet strings whose sizes end that
header.
"""
VARIATIONS: Final[dict[type[Any], int]] = {
    UserStatus: 10, KeyRequest: 11, KeyReply: 12, NewKey: 13, Confirmation: 15
}  # fmt: skip


def encode(message: Object) -> bytes:
    """Encode one object. Raises struct.error if a number does not fit its field."""
    if isinstance(message, Confirmation):
        return message.proof
    _kind, head, count = _LAYOUTS[VARIATIONS[type(message)]]
    numbers: tuple[Any, ...] = message[:-count]
    strings: tuple[Any, ...] = message[-count:]
    return head.pack(*numbers, *map(len, strings)) + b"".join(strings)


def decode(variation: int, octets: bytes) -> Object:
    """Decode an object of one of the `VARIATIONS`.

    Raises RemoteProtocolError if its size fields do not match its length.
    """
    if variation == VARIATIONS[Confirmation]:
        return Confirmation(octets)
    kind, head, count = _LAYOUTS[variation]
    if len(octets) < head.size:
        raise RemoteProtocolError(f"g120v{variation}: too short ({len(octets)} octets)")
    numbers = head.unpack_from(octets)
    sizes, at = numbers[-count:], head.size
    if at + sum(sizes) != len(octets):
        raise RemoteProtocolError(
            f"g120v{variation}: found {len(octets)} octets, expected {at + sum(sizes)} according to its "
            "size fields"
        )
    strings = []
    for size in sizes:
        strings.append(octets[at : at + size])
        at += size
    return kind._make((*numbers[:-count], *strings))  # type: ignore[no-any-return, attr-defined]  # `_LAYOUTS`


# --- MACs ---------------------------------------------------------------------------------------------------


class Parties(NamedTuple):
    """The parties to a key change and the values that they exchanged.

    Names are those known to the authority.
    """

    outstation: bytes
    user_name: bytes
    user: int
    sequence: int
    from_master: bytes  # the master's challenge
    from_outstation: bytes


def certify(authority: bytes, status: UserStatus) -> bytes:
    """Return the authority's MAC for a user status."""
    head = struct.pack("<BIHHH", *status[1:5], len(status.name))
    return hmac.new(authority, head + status.name, hashlib.sha256).digest()


def confirm(key: bytes, parties: Parties, *, is_master: bool) -> bytes:
    """Return the MAC with which a station proves to its peer that it has the new key."""
    challenges = (parties.from_master, parties.from_outstation)
    parts = (parties.outstation, *challenges) if is_master else (parties.user_name, *reversed(challenges))
    numbers = struct.pack("<IH", parties.sequence, parties.user)
    return hmac.new(key, b"".join((*parts, numbers)), hashlib.sha256).digest()


def is_valid_mac(proof: bytes, expected: bytes) -> bool:
    """Return whether a full or truncated MAC matches the expected one, comparing in constant time."""
    return len(proof) in PROOF_SIZES and hmac.compare_digest(proof, expected[: len(proof)])


def pack_key(name: bytes, key: bytes, challenge: bytes) -> bytes:
    """Return the padded plaintext that the authority wraps: user name, key and challenge."""
    packed = name + key + challenge
    return packed + bytes(-len(packed) % _PADDING)


def unpack_key(packed: bytes, name: bytes, challenge: bytes) -> bytes | None:
    """Extract the key from the unwrapped plaintext.

    Return None if the name, challenge or padding does not match.
    """
    key = packed[len(name) : len(name) + KEY_SIZE]
    return key if hmac.compare_digest(pack_key(name, key, challenge), packed) else None
