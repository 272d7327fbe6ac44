"""The records that a site stores about all-or-none writes.

A write's name consists of the coordinating site, the run ID of that site's agent, and a number.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import DETAILS, INTERNAL_PREFIX
from gateway.cluster.storage.sites.changes.records import Content, Version
from gateway.cluster.storage.sites.ports import SITES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, Transaction

AGREEMENT: Final = SITES + b"agreement/"
# followed by a write's name; a write coordinated here, until all sites have the decision
BEGUN: Final = AGREEMENT + b"begun/"
# followed by a write's name; the changes that this site has promised
PROMISES: Final = AGREEMENT + b"promises/"
# followed by a write's name; a promise's outcome, kept while other sites may query it
DECISIONS: Final = AGREEMENT + b"decisions/"
# followed by a write's name; a manual decision that contradicts the coordinator's
CONFLICTS: Final = AGREEMENT + b"conflicts/"
RUNS: Final = AGREEMENT + b"runs/"  # followed by a run ID; the last write number that the run used
COMMITTED: Final = AGREEMENT + b"committed/"  # followed by a run ID; its `Committed` record
RANGES_KEPT: Final = 64  # maximum number of ranges in each `Committed`
KEYS_MAX: Final = 120  # per write; each key needs up to four operations in a transaction

Changes: TypeAlias = tuple[Put | Delete, ...]
# Stored by all sites with a write; empty in the records of early releases.
Versions: TypeAlias = dict[bytes, Version]
Seen: TypeAlias = dict[bytes, dict[str, int]]  # by key, in the form of `Version.seen`


class StartedWrite(msgspec.Struct, frozen=True, array_like=True):
    """The coordinator's record of a write in progress. A decision is stored here before it is announced."""

    shares: dict[str, Changes]  # the changes for each other site
    keys: tuple[bytes, ...]  # the keys that are locked at this site
    since_ms: int
    is_decided: bool = False
    is_done: bool = False  # the decision: True to commit, False to abort
    is_stepwise: bool = False  # the other sites apply it at once, and roll it back if it is aborted
    is_versioned: bool = False  # the stream delivers the write to a site that has lost its promise


class Promise(msgspec.Struct, frozen=True, array_like=True):
    """A participant's promise to apply or discard a write as the coordinator decides."""

    coordinator: str
    sites: tuple[str, ...]  # all participating sites
    changes: Changes
    since_ms: int
    undo: Changes = ()  # the operations that roll back a step that was already applied
    removed: tuple[bytes, ...] = ()  # keys that the step has deleted
    versions: Versions = {}


class Decision(msgspec.Struct, frozen=True, array_like=True):
    """The outcome of a promised write."""

    is_done: bool
    coordinator: str
    by: str = ""  # the operator who decided; empty for the coordinator
    keys: tuple[bytes, ...] = ()  # set only for an operator's decision
    versions: Versions = {}  # set only for an operator's decision


class Conflict(msgspec.Struct, frozen=True, array_like=True):
    """The record of a promise that an operator settled contrary to the coordinator's decision."""

    was_done: bool  # whether the write was applied at this site
    by: str
    keys: tuple[bytes, ...]
    versions: Versions = {}  # the write's versions


class RunRecord(msgspec.Struct, frozen=True, array_like=True):
    """The last write number that one run of an agent has used."""

    last: int


class Committed(msgspec.Struct, frozen=True, array_like=True):
    """The numbers of a run's latest successful stepwise writes, for sites whose backup holds an open step."""

    ranges: tuple[tuple[int, int], ...] = ()  # first and last number, in order

    def __contains__(self, number: int) -> bool:
        return any(first <= number <= last for first, last in self.ranges)

    def adding(self, number: int) -> Committed:
        """Return a copy of the record with one more number. The oldest ranges are dropped."""
        ranges: list[tuple[int, int]] = []
        for first, last in sorted([*self.ranges, (number, number)]):
            if ranges and first <= ranges[-1][1] + 1:
                ranges[-1] = ranges[-1][0], max(last, ranges[-1][1])
            else:
                ranges.append((first, last))
        return Committed(tuple(ranges[-RANGES_KEPT:]))


encode: Final = msgspec.msgpack.Encoder().encode
decode_begun: Final = msgspec.msgpack.Decoder(StartedWrite).decode
decode_promise: Final = msgspec.msgpack.Decoder(Promise).decode
decode_decision: Final = msgspec.msgpack.Decoder(Decision).decode
decode_conflict: Final = msgspec.msgpack.Decoder(Conflict).decode
decode_committed: Final = msgspec.msgpack.Decoder(Committed).decode
decode_run: Final = msgspec.msgpack.Decoder(RunRecord).decode


def user_key_of(key: bytes) -> bytes:
    """Return the user key to which a store key belongs. A details key maps to the key that it describes."""
    return key.removeprefix(DETAILS)


def changed_keys(changes: Changes) -> tuple[bytes, ...]:
    """Return the distinct user keys that the changes affect, sorted."""
    subjects = {user_key_of(change.key) for change in changes}
    return tuple(sorted(key for key in subjects if not key.startswith(INTERNAL_PREFIX)))


def operation_keys(operation: Put | Delete | Transaction) -> tuple[bytes, ...]:
    """Return the user keys that an operation changes or has conditions on."""
    if not isinstance(operation, Transaction):
        return changed_keys((operation,))
    checks = (*operation.checks, *operation.then_needs, *operation.otherwise_needs)
    return changed_keys((*operation.then, *operation.otherwise, *[Delete(check.key) for check in checks]))


def format_key(key: bytes) -> str:
    """Return a key formatted for messages."""
    return key.decode(errors="backslashreplace")


def content_of(copy: StoreCopy, key: bytes) -> Content:
    """Return the value of a key with its details, if these were written with it."""
    item, details = copy.get(key), copy.get(DETAILS + key)
    if item is None:
        return Content()
    return Content(item.value, details.value if details and details.changed == item.changed else b"")


def unlock_operations(keys: tuple[bytes, ...]) -> Changes:
    """Return the operations that delete the guards of the keys."""
    return tuple([Delete(guard_key(key)) for key in keys])


def split_name(name: str) -> tuple[str, str, int]:
    """Split a write's name into site, run ID and number. Raises `ValueError`."""
    site, run, number = name.rsplit("-", 2)
    return site, run, int(number)


def open_step(copy: StoreCopy, keys: tuple[bytes, ...]) -> str:
    """Return the name of a stepwise write that may still be rolled back on one of the keys, or an empty
    string.
    """
    for name, item in copy.range(PROMISES, end_of(PROMISES)):
        if not {*keys}.isdisjoint(changed_keys(decode_promise(item.value).undo)):
            return name[len(PROMISES) :].decode()
    return ""
