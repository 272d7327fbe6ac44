"""What sites tell each other of changes."""

from __future__ import annotations

import enum
import zlib
from collections.abc import Sequence
from typing import ClassVar, Final, TypeAlias

import msgspec

from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.changes.rules import RuleSummary
from gateway.cluster.storage.sites.changes.table import Entry
from gateway.cluster.storage.sites.ports import REQUEST_BYTES_MAX, SiteRequest
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

BATCH_BYTES: Final = 1 << 20  # of keys and values in one message: the last set may go above
UNIT_BYTES: Final = 2 << 20  # of keys that are sent as one unit
KEY_BYTES: Final = 60  # that a message has for each key beside its name and value, about
UNPACKED_BYTES_MAX: Final = 2 * REQUEST_BYTES_MAX


class SentKey(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """A key as the sender has it. Without content it is only an offer: who lacks it says so."""

    key: bytes
    version: Version
    content: Content | None = None
    urgency: int = 1
    sets: tuple[int, ...] = ()


Unit: TypeAlias = tuple[SentKey, ...]
"""What shows up together."""


class Greeting(msgspec.Struct, frozen=True, array_like=True):
    """Where streams go on, and what tells a site that its store is from a backup."""

    origin: str  # of who answers
    streams: dict[int, int]  # up to which place each has come; without those that must begin anew
    runs: dict[str, int]  # the last place heard of each agent of the site that asks
    rules: bytes = b""  # digest of the rules of who answers
    given_up: tuple[bytes, ...] = ()  # prefixes of those whose keys it does not want
    level: int = 0  # of the protocol: see `LEVEL`
    shared: tuple[RuleSummary, ...] = ()  # all its rules, in order


class Greet(SiteRequest, frozen=True, array_like=True):
    """The first question of an agent to another site."""

    answer: ClassVar = Greeting
    origin: str
    run: str
    rules: bytes  # digest of its rules
    level: int = 0


class Taken(enum.Enum):
    """What became of changes."""

    YES = "yes"  # they are in the store
    ELSEWHERE = "elsewhere"  # the stream stands at another place: nothing was done
    WANTED = "wanted"  # some that were offered are new here: nothing was done
    STRANGER = "stranger"  # somebody must greet first
    PARTLY = "partly"  # all but the `rejected` keys are applied; the stream stands where it was


class Received(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """`place`: up to which the stream has come now."""

    taken: Taken
    place: int | None = None
    wanted: tuple[bytes, ...] = ()  # keys
    rejected: dict[bytes, str] = {}  # keys that cannot be applied now, and why
    superseded: tuple[bytes, ...] = ()  # keys that were merged, and hold other content there


class Changed(SiteRequest, frozen=True, array_like=True):
    """The next changes of a stream: those after a place, up to another one."""

    answer: ClassVar = Received
    origin: str
    run: str
    to: str  # origin of the site that gets it
    stream: int
    after: int | None  # None: whatever came before
    upto: int | None  # None: these are made up for, and the stream stands where it is
    units: bytes = b""
    is_compressed: bool = False
    rules: bytes = b""  # of the site that gets it, as its greeting had them
    level: int = 0  # a sender of level 0 does not know `Taken.PARTLY`


_units: Final = msgspec.msgpack.Decoder(tuple[Unit, ...]).decode


def line_bytes(key: bytes, entry: Entry) -> int:
    """About how many bytes a key adds to a message. The version of a value in parts repeats the value."""
    version = entry.record.version
    parts = len(msgspec.msgpack.encode(version)) if len(version.paths) > 1 else 0
    return KEY_BYTES + len(key) + entry.content.size + parts


def cut(unit: dict[bytes, Entry]) -> dict[bytes, Entry]:
    """The first keys of a unit that fit one message. No store could apply more at one revision either."""
    if len(unit) == 1:
        return unit
    fitting, size = dict[bytes, Entry](), 0
    for key, entry in unit.items():
        size += line_bytes(key, entry)
        if fitting and size > UNIT_BYTES:
            break
        fitting[key] = entry
    return fitting


def encode_units(units: Sequence[Unit], *, is_compressed: bool) -> bytes:
    """For `Changed`."""
    data = msgspec.msgpack.encode(units)
    return zlib.compress(data, 1) if is_compressed else data


def decode_units(changed: Changed) -> tuple[Unit, ...]:
    """The other way. Raises `GatewayError`."""
    data = changed.units
    try:
        if changed.is_compressed:
            unpacking = zlib.decompressobj()
            data = unpacking.decompress(data, UNPACKED_BYTES_MAX)
            if unpacking.unconsumed_tail:
                raise GatewayError(f"found changes of more than {UNPACKED_BYTES_MAX} bytes")
        return _units(data) if data else ()
    except (zlib.error, *DECODE_ERRORS) as error:
        raise GatewayError(f"found changes that cannot be read: {error}") from error
