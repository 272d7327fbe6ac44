"""The messages of the change stream between sites."""

from __future__ import annotations

import enum
import zlib
from collections.abc import Sequence
from typing import ClassVar, Final, TypeAlias

import msgspec

from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.changes.rules import LEVEL, RuleSummary
from gateway.cluster.storage.sites.changes.table import ChangeEntry
from gateway.cluster.storage.sites.ports import REQUEST_BYTES_MAX, SiteRequest
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

BATCH_BYTES: Final = 1 << 20  # size of the keys and values in one message; the last unit may exceed it
UNIT_BYTES: Final = 2 << 20  # maximum size of the keys that are sent as one unit
KEY_BYTES: Final = 60  # approximate overhead per key in a message, besides its name and value
UNPACKED_BYTES_MAX: Final = 2 * REQUEST_BYTES_MAX


class SentKey(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """A key with the sender's version.

    Without content it is an offer, and a receiver that lacks it requests it.
    """

    key: bytes
    version: Version
    content: Content | None = None
    urgency: int = 1
    sets: tuple[int, ...] = ()


Unit: TypeAlias = tuple[SentKey, ...]
"""Keys that must be applied together."""


class HandshakeResponse(msgspec.Struct, frozen=True, array_like=True):
    """The handshake response: where the streams resume, and data that lets the requester detect a restore."""

    origin: str  # the responder's origin name
    streams: dict[int, int]  # the position of each stream; omits those that must start over
    runs: dict[str, int]  # the last position received from each run of the requesting site
    rules: bytes = b""  # digest of the responder's rules
    given_up: tuple[bytes, ...] = ()  # prefixes of the rules whose copy the responder has evicted
    level: int = LEVEL
    shared: tuple[RuleSummary, ...] = ()  # all its rules, in order
    retired: bytes = b""  # digest of its list of retired origins
    run: str = ""  # the responder's run
    forgotten: dict[bytes, int] = {}  # as `ForgottenDeletions.times`


class Greet(SiteRequest, frozen=True, array_like=True):
    """The handshake: an agent's first request to another site."""

    answer: ClassVar = HandshakeResponse
    origin: str
    run: str
    rules: bytes  # digest of its rules
    level: int = LEVEL


class ApplyResult(enum.Enum):
    """The outcome of a `Changed` request."""

    YES = "yes"  # the changes are stored
    ELSEWHERE = "elsewhere"  # the stream is at a different position; nothing was applied
    WANTED = "wanted"  # the content of some offered keys is needed; nothing was applied
    STRANGER = "stranger"  # a new handshake is required
    PARTLY = "partly"  # all but the `rejected` keys are applied; the stream position is unchanged


class Received(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The response to `Changed`. `place` is the stream's current position at the receiver."""

    taken: ApplyResult
    place: int | None = None
    wanted: tuple[bytes, ...] = ()  # keys whose content is requested
    rejected: dict[bytes, str] = {}  # keys that cannot be applied now, with the reason
    superseded: tuple[bytes, ...] = ()  # keys that were merged but have different content at the receiver
    conflicting: tuple[bytes, ...] = ()  # keys whose value the receiver stores as one side of a conflict


class Changed(SiteRequest, frozen=True, array_like=True):
    """The next changes of a stream: those after the position `after`, up to `upto`."""

    answer: ClassVar = Received
    origin: str
    run: str
    to: str  # the receiver's origin name
    stream: int
    after: int | None  # None: accept regardless of the current position
    upto: int | None  # None: the keys are sent out of order, and the position is unchanged
    units: bytes = b""
    is_compressed: bool = False
    rules: bytes = b""  # digest of the receiver's rules, from its handshake response
    level: int = LEVEL
    to_run: str = ""  # the receiver's run, from its handshake response
    newest: int = 0  # the highest position of the sent records, which may be after `upto`
    has_gaps: bool = False  # `upto` may skip stuck keys
    forgotten_ms: int = 0  # the newest deletion that the sender has purged under the rules of these keys


_units: Final = msgspec.msgpack.Decoder(tuple[Unit, ...]).decode


def message_bytes(key: bytes, entry: ChangeEntry) -> int:
    """Return the approximate bytes that a key adds to a message.

    The version of a value in parts repeats the value.
    """
    version = entry.record.version
    parts = len(msgspec.msgpack.encode(version)) if len(version.paths) > 1 else 0
    return KEY_BYTES + len(key) + entry.content.size + parts


def truncate_unit(unit: dict[bytes, ChangeEntry]) -> dict[bytes, ChangeEntry]:
    """Return the first keys of a unit that fit in one message.

    No store could apply more in one transaction.
    """
    if len(unit) == 1:
        return unit
    fitting, size = dict[bytes, ChangeEntry](), 0
    for key, entry in unit.items():
        size += message_bytes(key, entry)
        if fitting and size > UNIT_BYTES:
            break
        fitting[key] = entry
    return fitting


def encode_units(units: Sequence[Unit], *, is_compressed: bool) -> bytes:
    """Encode units for `Changed.units`."""
    data = msgspec.msgpack.encode(units)
    return compress_units(data) if is_compressed else data


def compress_units(data: bytes) -> bytes:
    """Compress encoded units."""
    return zlib.compress(data, 1)


def decode_units(changed: Changed) -> tuple[Unit, ...]:
    """Decode the units of a `Changed` message. Raises `GatewayError`."""
    data = changed.units
    try:
        if changed.is_compressed:
            unpacking = zlib.decompressobj()
            data = unpacking.decompress(data, UNPACKED_BYTES_MAX)
            if unpacking.unconsumed_tail:
                raise GatewayError(f"found changes of more than {UNPACKED_BYTES_MAX} bytes")
        return _units(data) if data else ()
    except (zlib.error, *DECODE_ERRORS) as error:
        raise GatewayError(f"cannot decode the changes: {error}") from error
