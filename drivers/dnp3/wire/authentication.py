"""Secure Authentication, version 5: what its objects say (group 120), its keys, and its proofs (MACs).

Layouts, numbers and what a MAC covers as opendnp3's fork yadnp3 has them, with whose master this was tried.
"""

from __future__ import annotations

import enum
import hashlib
import hmac
import struct
from collections.abc import Callable
from types import MappingProxyType
from typing import Final, NamedTuple, TypeAlias

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import update_keys
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.objects import Objects, ObjectsError
from drivers.dnp3.wire.terms import Function
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

GROUP: Final = 120
USER_MAX: Final = 65_535
CHALLENGE_SIZES: Final = range(4, 65)  # octets of random data
SESSION_KEY_SIZES: Final = range(16, 33)
UPDATE_KEY_SIZES: Final = (16, 32)
_PADDING: Final = 8  # wrapped data comes in blocks of 64 bits
# An outstation may want no proof of these; all others are always proven. As opendnp3 divides them.
OPTIONAL: Final = frozenset(
    {
        Function.READ, Function.FREEZE, Function.FREEZE_NO_ACK, Function.FREEZE_CLEAR,
        Function.FREEZE_CLEAR_NO_ACK, Function.FREEZE_AT_TIME, Function.FREEZE_AT_TIME_NO_ACK,
        Function.INITIALIZE_DATA, Function.ASSIGN_CLASS, Function.DELAY_MEASURE,
    }
)  # fmt: skip


class Mac(enum.IntEnum):
    """How a message is proven: hash, and how many octets of it are sent."""

    SHA1_10 = 2
    SHA256_8 = 3
    SHA256_16 = 4
    SHA1_8 = 5


class KeyState(enum.IntEnum):
    """How session keys are."""

    OK = 1
    NOT_SET = 2
    LINK_FAILED = 3
    AUTHENTICATION_FAILED = 4


class Refusal(enum.IntEnum):
    """Why a request was not authenticated."""

    AUTHENTICATION_FAILED = 1
    UNEXPECTED = 2
    NO_REPLY = 3
    NO_AGGRESSIVE_MODE = 4
    MAC_NOT_SUPPORTED = 5
    KEY_WRAP_NOT_SUPPORTED = 6
    NOT_AUTHORIZED = 7
    KEY_CHANGE_NOT_PERMITTED = 8
    INVALID_SIGNATURE = 9
    INVALID_CERTIFICATION = 10
    UNKNOWN_USER = 11
    TOO_MANY_KEY_REQUESTS = 12


class Statistic(enum.IntEnum):
    """What is counted, by its point in group 121."""

    UNEXPECTED_MESSAGES = 0
    AUTHORIZATION_FAILURES = 1
    AUTHENTICATION_FAILURES = 2
    REPLY_TIMEOUTS = 3
    REKEYS_AFTER_FAILURE = 4
    MESSAGES_SENT = 5
    MESSAGES_RECEIVED = 6
    CRITICAL_SENT = 7
    CRITICAL_RECEIVED = 8
    DISCARDED = 9
    ERRORS_SENT = 10
    ERRORS_RECEIVED = 11
    AUTHENTICATED = 12
    SESSION_KEY_CHANGES = 13
    FAILED_SESSION_KEY_CHANGES = 14
    UPDATE_KEY_CHANGES = 15
    FAILED_UPDATE_KEY_CHANGES = 16
    REKEYS_AFTER_RESTART = 17


class Challenge(NamedTuple):
    """Variation 1: prove the last message. `user`: 0, the challenger does not know who it was."""

    sequence: int
    user: int
    mac: int
    reason: int
    data: bytes


class Reply(NamedTuple):
    """Variation 2: the proof."""

    sequence: int
    user: int
    proof: bytes


class KeyStatus(NamedTuple):
    """Variation 5: how a user's session keys are, and what the next change has to quote."""

    sequence: int
    user: int
    wrap: int  # 1: AES-128, 2: AES-256
    state: int
    mac: int
    data: bytes
    proof: bytes = b""


class KeyChange(NamedTuple):
    """Variation 6: new session keys, wrapped with the update key."""

    sequence: int
    user: int
    wrapped: bytes


class Proof(NamedTuple):
    """Variation 9: the proof at the end of a fragment that brings its own."""

    proof: bytes


class Fault(NamedTuple):
    """Variation 7: why not. `reason`: as `Refusal`."""

    sequence: int
    user: int
    association: int
    reason: int
    at_ms: int
    text: bytes = b""


Object: TypeAlias = Challenge | Reply | KeyStatus | KeyChange | Fault | Proof | update_keys.Object
VARIATIONS: Final[dict[type[Object], int]] = {
    Challenge: 1, Reply: 2, KeyStatus: 5, KeyChange: 6, Fault: 7, Proof: 9, **update_keys.VARIATIONS
}  # fmt: skip
_CHALLENGE: Final = struct.Struct("<IHBB")
_REPLY: Final = struct.Struct("<IH")
_KEY_STATUS: Final = struct.Struct("<IHBBBH")
_FAULT: Final = struct.Struct("<IHHB6s")
_HASHES: Final = MappingProxyType(
    {
        Mac.SHA1_10: (hashlib.sha1, 10),
        Mac.SHA256_8: (hashlib.sha256, 8),
        Mac.SHA256_16: (hashlib.sha256, 16),
        Mac.SHA1_8: (hashlib.sha1, 8),
    }
)


def objects_of(found: Object) -> Objects:
    """An object, ready for a fragment. Raises LocalProtocolError for numbers that do not fit."""
    try:
        return codec.sized(GROUP, VARIATIONS[type(found)], encode(found))
    except (struct.error, OverflowError) as error:
        raise LocalProtocolError(f"authentication object: {error}: {found!r:.200}") from error


def encode(found: Object) -> bytes:
    """The octets of one object."""
    if isinstance(found, Challenge):
        return _CHALLENGE.pack(*found[:4]) + found.data
    if isinstance(found, Reply):
        return _REPLY.pack(found.sequence, found.user) + found.proof
    if isinstance(found, KeyStatus):
        return _KEY_STATUS.pack(*found[:5], len(found.data)) + found.data + found.proof
    if isinstance(found, KeyChange):
        return _REPLY.pack(found.sequence, found.user) + found.wrapped
    if isinstance(found, Proof):
        return found.proof
    if not isinstance(found, Fault):
        return update_keys.encode(found)
    return _FAULT.pack(*found[:4], found.at_ms.to_bytes(6, "little")) + found.text


def decode(variation: int, octets: bytes) -> Object:
    """An object of `VARIATIONS`. Raises RemoteProtocolError for another, or a cut one."""
    if variation not in VARIATIONS.values():
        raise RemoteProtocolError(f"g120v{variation}: expected variation {sorted(VARIATIONS.values())}")
    if variation == 9:
        return Proof(octets)
    if variation in update_keys.VARIATIONS.values():
        return update_keys.decode(variation, octets)
    try:
        if variation == 1:
            return Challenge._make((*_CHALLENGE.unpack_from(octets), octets[_CHALLENGE.size :]))
        if variation == 5:
            *head, size = _KEY_STATUS.unpack_from(octets)
            stop = _KEY_STATUS.size + size
            if stop > len(octets):
                raise RemoteProtocolError(f"g120v5: found {len(octets)} octets, expected {stop} at least")
            return KeyStatus._make((*head, octets[_KEY_STATUS.size : stop], octets[stop:]))
        if variation == 7:
            *head, at = _FAULT.unpack_from(octets)
            return Fault._make((*head, int.from_bytes(at, "little"), octets[_FAULT.size :]))
        sequence, user = _REPLY.unpack_from(octets)
    except struct.error:
        raise RemoteProtocolError(f"g120v{variation}: found only {len(octets)} octets") from None
    rest = octets[_REPLY.size :]
    return Reply(sequence, user, rest) if variation == 2 else KeyChange(sequence, user, rest)


def only_object(fragment: Fragment) -> Object | int | None:
    """What an authentication message says: its one object; a user number where it asks for a key status.

    None for everything else, well formed or not.
    """
    found = objects_in(fragment)
    return found[0] if len(found) == 1 else None


def objects_in(fragment: Fragment) -> list[Object | int]:
    """All that an authentication message says, as `only_object`; nothing where anything else is in it."""
    said: list[Object | int] = []
    try:
        for one in codec.decode(fragment.objects, fragment.function):
            if one.group != GROUP or len(one.indexes) != 1 or not one.columns:
                return []
            value = one.columns[0][0]
            if not isinstance(value, bytes) and one.variation != 4:
                return []
            said.append(decode(one.variation, value) if isinstance(value, bytes) else int(value))
    except (ObjectsError, RemoteProtocolError):
        return []
    return said


def refusal_words(found: Object | int | None) -> str:
    """Why a request was not done, from what came instead of its answer."""
    if isinstance(found, Challenge):
        return "the outstation asks for Secure Authentication, and there are no session keys"
    if not isinstance(found, Fault):
        return "the outstation answered with an authentication message that cannot be read"
    name = next((one.name.lower().replace("_", " ") for one in Refusal if one == found.reason), "")
    return f"the outstation refused it: {name or f'reason {found.reason}'}"


# --- keys and proofs ----------------------------------------------------------------------------------------


class Cipher(NamedTuple):
    """What this layer needs from outside: AES key wrap (RFC 3394), and random octets fit for keys.

    `unwrap` returns b"" for data that was not wrapped with that key.
    """

    wrap: Callable[[bytes, bytes], bytes]  # update key, data
    unwrap: Callable[[bytes, bytes], bytes]
    random: Callable[[int], bytes]


class SessionKeys(NamedTuple):
    """`control` proves what a master says, `monitor` what an outstation says."""

    control: bytes
    monitor: bytes


def wrap_number(update_key: bytes) -> int:
    """How keys are wrapped with this one. Raises LocalProtocolError unless it has 16 or 32 octets."""
    if len(update_key) not in UPDATE_KEY_SIZES:
        raise LocalProtocolError(f"update key: found {len(update_key)} octets, expected 16 or 32")
    return UPDATE_KEY_SIZES.index(len(update_key)) + 1


def proof_size(mac: int) -> int:
    """Octets of a proof. Raises RemoteProtocolError for an unknown MAC."""
    if mac not in _HASHES:
        raise RemoteProtocolError(f"found the MAC algorithm {mac}, expected {sorted(_HASHES)}")
    return _HASHES[Mac(mac)][1]


def prove(mac: int, key: bytes, *messages: bytes) -> bytes:
    """The proof for these messages, one behind the other. Raises RemoteProtocolError for an unknown MAC."""
    size = proof_size(mac)
    return hmac.new(key, b"".join(messages), _HASHES[Mac(mac)][0]).digest()[:size]


def is_proven(mac: int, key: bytes, proof: bytes, *messages: bytes) -> bool:
    """Whether the proof is good; takes as long either way."""
    return hmac.compare_digest(prove(mac, key, *messages), proof)


def pack_keys(keys: SessionKeys, status: bytes) -> bytes:
    """What a key change wraps: both keys, and the octets of the key status that it answers."""
    packed = len(keys.control).to_bytes(2, "little") + keys.control + keys.monitor + status
    return packed + bytes(-len(packed) % _PADDING)


def unpack_keys(packed: bytes, status: bytes) -> SessionKeys | None:
    """The keys; None where anything else is in there, or another status is quoted."""
    size = int.from_bytes(packed[:2], "little")
    keys = SessionKeys(packed[2 : 2 + size], packed[2 + size : 2 + 2 * size])
    if size not in SESSION_KEY_SIZES or not hmac.compare_digest(pack_keys(keys, status), packed):
        return None
    return keys
