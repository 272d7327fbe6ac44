"""What a site remembers of each key that it shares, and of the other sites. All of it lies in its store."""

from __future__ import annotations

import hashlib
from typing import Final

import msgspec

from gateway.cluster.storage.sites.ports import SITES
from gateway.core.replica import Change, Changes

RECORDS: Final = SITES + b"r/"  # and the key that a record is about
HEARD: Final = SITES + b"heard/"  # and the site: what has come from it
TOLD: Final = SITES + b"told/"  # and the site: what it has confirmed
GAPS: Final = SITES + b"gaps/"  # and the site: its streams have gone on past stuck keys
SHARED: Final = SITES + b"shared"  # which rules shared their keys when an agent last began
IDENTITY: Final = SITES + b"identity"
DIGEST_BYTES: Final = 8
UNDATED: Final = "?"  # ends the origin of changes that a restored backup may have held without a record
RUNS_MAX: Final = 64  # remembered of a site


class Content(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """What a key holds, and its details as the store has them. Without a value there is no such key."""

    value: bytes | None = None
    details: bytes = b""

    @property
    def size(self) -> int:
        """Bytes."""
        return len(self.value or b"") + len(self.details)


class Version(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """Who changed a key, and what each has known of the others: as `Replica.State` of this key alone.

    `paths` has the key itself as the empty path, with the digest of what it held. Where a rule joins parts
    of values these are paths of their own. Of several changes a site shows that of `shown`.
    """

    seen: dict[str, int] = {}
    paths: dict[str, Changes] = {}
    shown: str = ""
    epoch: int = 0  # of the lead under which it was written
    is_expiry: bool = False  # a deletion by a lease or a lifetime: it loses to every change it has not seen

    @property
    def is_baseline(self) -> bool:
        """Whether it stands for content of unknown origin, older than every other version."""
        return bool(self.paths) and not self.seen

    @property
    def changes(self) -> Changes:
        """Of the key as a whole."""
        return self.paths.get("", ())

    @property
    def last(self) -> Change:
        """The newest change of any part."""
        return max(
            [one for changes in self.paths.values() for one in changes],
            key=lambda one: (one.number, one.site),
        )

    @property
    def is_open(self) -> bool:
        """Somebody has to decide among several changes."""
        return len(self.paths) == 1 and len(self.changes) > 1

    def is_same(self, other: Version) -> bool:
        """Whether both tell the same, whatever each site shows."""
        return self.seen == other.seen and self.paths == other.paths


class Record(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The last change of a key as this site has it."""

    place: int  # in the order in which this site learned of changes, in about ms since 1970
    version: Version
    digest: bytes  # of the content: another one was written here since
    urgency: int = 1
    source: str = ""  # who told it, if all of it is from there
    sets: tuple[int, ...] = ()  # numbers of changes of several keys at once, of which this was one
    beside: dict[str, bytes] = {}  # how the values begin that other sites keep in its place
    is_agreed: bool = False  # all sites wrote it themselves: it is only offered to them
    is_leased: bool = False  # the key had a lease at this site
    is_undated: bool = False  # the change was found when an agent started: a backup may have held it

    @property
    def is_removed(self) -> bool:
        """There is no such key."""
        return not self.digest


class Heard(msgspec.Struct, frozen=True, array_like=True):
    """Of another site: up to which place each of its streams has come, and when it began to speak."""

    origin: str = ""
    streams: dict[int, int] = {}
    runs: dict[str, int] = {}  # the last place of each
    rules: bytes = b""  # digests of the rules of both: with others, keys may be missing


class Identity(msgspec.Struct, frozen=True, array_like=True):
    """By what name this site numbers its changes. It takes another one where its store is from a backup."""

    origin: str
    born: int = 0  # place from which on it has the name
    runs: dict[str, int] = {}  # of its agents: the place at which each began


class Copies(msgspec.Struct, frozen=True, array_like=True):
    """Prefixes of the rules whose keys this site has given up, since a place."""

    given_up: tuple[bytes, ...] = ()
    place: int = 0


decode_copies: Final = msgspec.msgpack.Decoder(Copies).decode


def digest_of(content: Content) -> bytes:
    """Of what a key holds; empty where there is no such key."""
    if content.value is None:
        return b""
    found = hashlib.blake2b(content.value, digest_size=DIGEST_BYTES)
    found.update(len(content.value).to_bytes(4, "big") + content.details)
    return found.digest()


def has_content(content: Content) -> bool:
    """Whether a key may stand for an object or a file. It parses nothing."""
    return content.value is not None and content.value.startswith((b"object of ", b"file of "))


def site_of(origin: str) -> str:
    """The name of the site, whatever it was restored from."""
    return origin.partition("~")[0]
