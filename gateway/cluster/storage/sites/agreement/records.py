"""What a site remembers of writes that are made at all sites or at none.

A write has a name: that of the site that coordinates it, of a run of that site's agent, and a number.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from gateway.cluster.guards import guard_of
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import DETAILS, OWN
from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.ports import SITES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction

AGREEMENT: Final = SITES + b"agreement/"
BEGUN: Final = AGREEMENT + b"begun/"  # and a name: what this site coordinates, until all have the decision
PROMISES: Final = AGREEMENT + b"promises/"  # and a name: what this site does if it is told so
DECISIONS: Final = AGREEMENT + b"decisions/"  # and a name: what became of a promise, while others may ask
CONFLICTS: Final = AGREEMENT + b"conflicts/"  # and a name: somebody decided otherwise than the coordinator
RUNS: Final = AGREEMENT + b"runs/"  # and a run: the last number that it used
COMMITTED: Final = AGREEMENT + b"committed/"  # and a run: its `Committed`
RANGES_KEPT: Final = 64  # in each `Committed`
OTHER_RULES: Final = "expected the same rules at all sites"  # ends the refusal of a site with other rules
KEYS_MAX: Final = 120  # at once: each takes up to four places in a transaction

Changes: TypeAlias = tuple[Put | Delete, ...]
Versions: TypeAlias = dict[bytes, Version]  # that all sites store with a write; older releases send none
Seen: TypeAlias = dict[bytes, dict[str, int]]  # by key, as `Version.seen`


class Begun(msgspec.Struct, frozen=True, array_like=True):
    """A write of which other sites were asked. Nobody hears of a decision before it is here."""

    shares: dict[str, Changes]  # of the other sites
    keys: tuple[bytes, ...]  # locked here
    since_ms: int
    is_decided: bool = False
    is_done: bool = False  # the decision
    is_stepwise: bool = False  # the others have written it already, and undo it where it is dropped
    is_versioned: bool = False  # the stream brings it to a site that has lost its promise


class Promise(msgspec.Struct, frozen=True, array_like=True):
    """This site does it, or drops it, as the coordinator decides."""

    coordinator: str
    sites: tuple[str, ...]  # all that were asked
    changes: Changes
    since_ms: int
    undo: Changes = ()  # of a step that was taken already: what drops it
    removed: tuple[bytes, ...] = ()  # keys that the step has deleted
    versions: Versions = {}


class Decision(msgspec.Struct, frozen=True, array_like=True):
    """What became of a promise."""

    is_done: bool
    coordinator: str
    by: str = ""  # the person who decided; empty for the coordinator
    keys: tuple[bytes, ...] = ()  # where a person did
    versions: Versions = {}  # likewise


class Conflict(msgspec.Struct, frozen=True, array_like=True):
    """Somebody had settled a promise by hand, and the coordinator had decided otherwise."""

    was_done: bool  # at this site
    by: str
    keys: tuple[bytes, ...]
    versions: Versions = {}  # of the write


class RunRecord(msgspec.Struct, frozen=True, array_like=True):
    """Of one agent."""

    last: int


class Committed(msgspec.Struct, frozen=True, array_like=True):
    """The numbers of a run's latest successful writes in steps, for sites whose backup holds an open step."""

    ranges: tuple[tuple[int, int], ...] = ()  # first and last number, in order

    def __contains__(self, number: int) -> bool:
        return any(first <= number <= last for first, last in self.ranges)

    def adding(self, number: int) -> Committed:
        """Return the record with one more number. The oldest ranges are forgotten."""
        ranges: list[tuple[int, int]] = []
        for first, last in sorted([*self.ranges, (number, number)]):
            if ranges and first <= ranges[-1][1] + 1:
                ranges[-1] = ranges[-1][0], max(last, ranges[-1][1])
            else:
                ranges.append((first, last))
        return Committed(tuple(ranges[-RANGES_KEPT:]))


encode: Final = msgspec.msgpack.Encoder().encode
decode_begun: Final = msgspec.msgpack.Decoder(Begun).decode
decode_promise: Final = msgspec.msgpack.Decoder(Promise).decode
decode_decision: Final = msgspec.msgpack.Decoder(Decision).decode
decode_conflict: Final = msgspec.msgpack.Decoder(Conflict).decode
decode_committed: Final = msgspec.msgpack.Decoder(Committed).decode
decode_run: Final = msgspec.msgpack.Decoder(RunRecord).decode


def subject_of(key: bytes) -> bytes:
    """The key that people know: details go where their key goes."""
    return key.removeprefix(DETAILS)


def keys_of(changes: Changes) -> tuple[bytes, ...]:
    """Those that people know, each once, in order."""
    subjects = {subject_of(change.key) for change in changes}
    return tuple(sorted(key for key in subjects if not key.startswith(OWN)))


def keys_in(operation: Put | Delete | Transaction) -> tuple[bytes, ...]:
    """Those that people know, and that it changes or has conditions on."""
    if not isinstance(operation, Transaction):
        return keys_of((operation,))
    checks = (*operation.checks, *operation.then_needs, *operation.otherwise_needs)
    return keys_of((*operation.then, *operation.otherwise, *[Delete(check.key) for check in checks]))


def name_of(key: bytes) -> str:
    """Return a key as messages show it."""
    return key.decode(errors="backslashreplace")


def content_of(copy: StoreCopy, key: bytes) -> Content:
    """Return the value of a key with its details, if these were written with it."""
    item, details = copy.get(key), copy.get(DETAILS + key)
    if item is None:
        return Content()
    return Content(item.value, details.value if details and details.changed == item.changed else b"")


def unlocking(keys: tuple[bytes, ...]) -> Changes:
    """Takes the guards away."""
    return tuple([Delete(guard_of(key)) for key in keys])


def split_name(name: str) -> tuple[str, str, int]:
    """Site, run and number. Raises `ValueError`."""
    site, run, number = name.rsplit("-", 2)
    return site, run, int(number)


def open_step(copy: StoreCopy, keys: tuple[bytes, ...]) -> str:
    """The name of a write that may still be undone at one of these keys; empty for none."""
    for name, item in copy.range(PROMISES, end_of(PROMISES)):
        if not {*keys}.isdisjoint(keys_of(decode_promise(item.value).undo)):
            return name[len(PROMISES) :].decode()
    return ""
