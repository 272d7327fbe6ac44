"""Secure Authentication version 5: its objects (group 120), keys and MACs.

The layouts, numbers and MAC coverage follow yadnp3, a fork of opendnp3, whose master was used for testing.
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
_PADDING: Final = 8  # key wrap works on 64-bit blocks
# Authentication is optional for these functions and required for all others, as in opendnp3.
OPTIONAL: Final = frozenset(
    {
        Function.READ, Function.FREEZE, Function.FREEZE_NO_ACK, Function.FREEZE_CLEAR,
        Function.FREEZE_CLEAR_NO_ACK, Function.FREEZE_AT_TIME, Function.FREEZE_AT_TIME_NO_ACK,
        Function.INITIALIZE_DATA, Function.ASSIGN_CLASS, Function.DELAY_MEASURE,
    }
)  # fmt: skip


class Mac(enum.IntEnum):
    """A MAC algorithm: the hash, and the number of octets to which it is truncated."""

    SHA1_10 = 2
    SHA256_8 = 3
    SHA256_16 = 4
    SHA1_8 = 5


class KeyState(enum.IntEnum):
    """The status of a user's session keys."""

    OK = 1
    NOT_SET = 2
    LINK_FAILED = 3
    AUTHENTICATION_FAILED = 4


class AuthErrorCode(enum.IntEnum):
    """The error code in an authentication error message."""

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
    """A security statistic. The value is its point index in group 121."""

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
    """A challenge (g120v1) to authenticate the last message.

    `user` is 0 if the challenger does not know the user.
    """

    sequence: int
    user: int
    mac: int
    reason: int
    data: bytes


class Reply(NamedTuple):
    """A reply to a challenge (g120v2), containing the MAC."""

    sequence: int
    user: int
    proof: bytes


class KeyStatus(NamedTuple):
    """A session key status (g120v5), which the next key change must quote."""

    sequence: int
    user: int
    wrap: int  # 1: AES-128, 2: AES-256
    state: int
    mac: int
    data: bytes
    proof: bytes = b""


class KeyChange(NamedTuple):
    """A session key change (g120v6), with the new keys wrapped by the update key."""

    sequence: int
    user: int
    wrapped: bytes


class Proof(NamedTuple):
    """The MAC at the end of an aggressive mode fragment (g120v9)."""

    proof: bytes


class AuthErrorMessage(NamedTuple):
    """An authentication error (g120v7). `reason` is a `AuthErrorCode` code."""

    sequence: int
    user: int
    association: int
    reason: int
    at_ms: int
    text: bytes = b""


Object: TypeAlias = Challenge | Reply | KeyStatus | KeyChange | AuthErrorMessage | Proof | update_keys.Object
VARIATIONS: Final[dict[type[Object], int]] = {
    Challenge: 1, Reply: 2, KeyStatus: 5, KeyChange: 6, AuthErrorMessage: 7, Proof: 9,
    **update_keys.VARIATIONS
}  # fmt: skip
_CHALLENGE: Final = struct.Struct("<IHBB")
_REPLY: Final = struct.Struct("<IH")
_KEY_STATUS: Final = struct.Struct("<IHBBBH")
_ERROR_MESSAGE: Final = struct.Struct("<IHHB6s")
_HASHES: Final = MappingProxyType(
    {
        Mac.SHA1_10: (hashlib.sha1, 10),
        Mac.SHA256_8: (hashlib.sha256, 8),
        Mac.SHA256_16: (hashlib.sha256, 16),
        Mac.SHA1_8: (hashlib.sha1, 8),
    }
)


def wrap_object(obj: Object) -> Objects:
    """Wrap an authentication object for a fragment. Raises LocalProtocolError if a number is out of range."""
    try:
        return codec.sized_objects(GROUP, VARIATIONS[type(obj)], encode(obj))
    except (struct.error, OverflowError) as error:
        raise LocalProtocolError(f"authentication object: {error}: {obj!r:.200}") from error


def encode(obj: Object) -> bytes:
    """Encode one authentication object."""
    if isinstance(obj, Challenge):
        return _CHALLENGE.pack(*obj[:4]) + obj.data
    if isinstance(obj, Reply):
        return _REPLY.pack(obj.sequence, obj.user) + obj.proof
    if isinstance(obj, KeyStatus):
        return _KEY_STATUS.pack(*obj[:5], len(obj.data)) + obj.data + obj.proof
    if isinstance(obj, KeyChange):
        return _REPLY.pack(obj.sequence, obj.user) + obj.wrapped
    if isinstance(obj, Proof):
        return obj.proof
    if not isinstance(obj, AuthErrorMessage):
        return update_keys.encode(obj)
    return _ERROR_MESSAGE.pack(*obj[:4], obj.at_ms.to_bytes(6, "little")) + obj.text


def decode(variation: int, octets: bytes) -> Object:
    """Decode an object listed in `VARIATIONS`.

    Raises RemoteProtocolError if it is unsupported or truncated.
    """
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
                raise RemoteProtocolError(f"g120v5: found {len(octets)} octets, expected at least {stop}")
            return KeyStatus._make((*head, octets[_KEY_STATUS.size : stop], octets[stop:]))
        if variation == 7:
            *head, at = _ERROR_MESSAGE.unpack_from(octets)
            return AuthErrorMessage._make(
                (*head, int.from_bytes(at, "little"), octets[_ERROR_MESSAGE.size :])
            )
        sequence, user = _REPLY.unpack_from(octets)
    except struct.error:
        raise RemoteProtocolError(f"g120v{variation}: found only {len(octets)} octets") from None
    rest = octets[_REPLY.size :]
    return Reply(sequence, user, rest) if variation == 2 else KeyChange(sequence, user, rest)


def only_object(fragment: Fragment) -> Object | int | None:
    """Return the single object of an authentication message, or the user number for a key status request.

    Return None for any other message, well-formed or not.
    """
    decoded = extract_objects(fragment)
    return decoded[0] if len(decoded) == 1 else None


def extract_objects(fragment: Fragment) -> list[Object | int]:
    """Return all objects of an authentication message like `only_object`, or an empty list if it contains
    anything else.
    """
    decoded: list[Object | int] = []
    try:
        for header in codec.decode(fragment.objects, fragment.function):
            if header.group != GROUP or len(header.indexes) != 1 or not header.columns:
                return []
            value = header.columns[0][0]
            if not isinstance(value, bytes) and header.variation != 4:
                return []
            decoded.append(decode(header.variation, value) if isinstance(value, bytes) else int(value))
    except (ObjectsError, RemoteProtocolError):
        return []
    return decoded


def describe_auth_failure(obj: Object | int | None) -> str:
    """Describe why a request failed, given the authentication object received instead of its response."""
    if isinstance(obj, Challenge):
        return "the outstation requires Secure Authentication, but there are no session keys"
    if not isinstance(obj, AuthErrorMessage):
        return "the outstation responded with an unreadable authentication message"
    name = next((code.name.lower().replace("_", " ") for code in AuthErrorCode if code == obj.reason), "")
    return f"the outstation rejected it: {name or f'reason {obj.reason}'}"


# --- keys and MACs ------------------------------------------------------------------------------------------


class Cipher(NamedTuple):
    """The cryptographic functions that this layer needs: AES key wrap (RFC 3394) and secure random octets.

    `unwrap` returns b"" if the data was not wrapped with that key.
    """

    wrap: Callable[[bytes, bytes], bytes]  # update key, data
    unwrap: Callable[[bytes, bytes], bytes]
    random: Callable[[int], bytes]


class SessionKeys(NamedTuple):
    """A user's session keys.

    `control` authenticates the master's messages, and `monitor` the outstation's.
    """

    control: bytes
    monitor: bytes


def wrap_number(update_key: bytes) -> int:
    """Return the key wrap algorithm number for an update key.

    Raises LocalProtocolError unless it has 16 or 32 octets.
    """
    if len(update_key) not in UPDATE_KEY_SIZES:
        raise LocalProtocolError(f"update key: found {len(update_key)} octets, expected 16 or 32")
    return UPDATE_KEY_SIZES.index(len(update_key)) + 1


def mac_size(mac: int) -> int:
    """Return the size of a MAC in octets. Raises RemoteProtocolError for an unknown algorithm."""
    if mac not in _HASHES:
        raise RemoteProtocolError(f"found the MAC algorithm {mac}, expected {sorted(_HASHES)}")
    return _HASHES[Mac(mac)][1]


def compute_mac(mac: int, key: bytes, *messages: bytes) -> bytes:
    """Compute the MAC of the concatenated messages. Raises RemoteProtocolError for an unknown algorithm."""
    size = mac_size(mac)
    return hmac.new(key, b"".join(messages), _HASHES[Mac(mac)][0]).digest()[:size]


def is_valid_mac(mac: int, key: bytes, proof: bytes, *messages: bytes) -> bool:
    """Return whether a MAC is valid, comparing in constant time."""
    return hmac.compare_digest(compute_mac(mac, key, *messages), proof)


def pack_keys(keys: SessionKeys, status: bytes) -> bytes:
    """Return the plaintext of a key change: both keys and the key status that it responds to, padded."""
    packed = len(keys.control).to_bytes(2, "little") + keys.control + keys.monitor + status
    return packed + bytes(-len(packed) % _PADDING)


def unpack_keys(packed: bytes, status: bytes) -> SessionKeys | None:
    """Extract the session keys from a key change, or return None if it is malformed or quotes another key
    status.
    """
    size = int.from_bytes(packed[:2], "little")
    keys = SessionKeys(packed[2 : 2 + size], packed[2 + size : 2 + 2 * size])
    if size not in SESSION_KEY_SIZES or not hmac.compare_digest(pack_keys(keys, status), packed):
        return None
    return keys
