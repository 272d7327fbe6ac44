"""One gateway's versions of the entries of a shared table. No I/O.

For each key, the record with the highest stamp wins. A local change is found by comparing the owner's entry
with the digest that it had before, so other processes may change the owner's files too.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

import msgspec

from gateway.core.pair.shared_state import Absence, Entries, Replacement

# Limit (Cluster): Deleted users, deleted dashboards or alarm actions that a pair remembers, of each kind.
# Beyond: The oldest no longer reach a gateway that has missed them.
PAST_MAX: Final = 20_000
_UNLISTED: Final = "?"  # precedes each digest that a missing entry may have when it is listed again
_DIGESTS_MAX: Final = 8


class Stamp(NamedTuple):
    """The order of the changes to one key, which does not depend on clocks."""

    revision: int  # a revision of the store from before the change
    changes: int
    rank: int  # the negated member number of the author, so that a new member loses a tie


class Record(msgspec.Struct, frozen=True, array_like=True):
    """The latest known version of an entry."""

    key: str
    stamp: Stamp
    digest: str  # empty for a deletion
    value: bytes | None = None  # also None if a private value is not known since the start
    base: Stamp | None = None  # the other gateway's latest version that its author had applied

    @property
    def is_complete(self) -> bool:
        """Whether it can be applied or sent."""
        return self.value is not None or not self.digest


def digest_of(value: bytes | None) -> str:
    """Return the digest of a value, or an empty string for None."""
    return "" if value is None else hashlib.sha256(value).hexdigest()[:32]


class Replica:
    """Call `observe`, then `receive`, and save `records`, `seen` and `conflicts` before `replacements`."""

    def __init__(
        self, member: int, records: Iterable[Record], seen: Mapping[str, str], conflicts: Iterable[str] = ()
    ) -> None:
        self.rank: Final = -member
        self.records: Final[dict[str, Record]] = {}  # in the order of their positions
        self.seen: Final = dict(seen)  # the digests of the owner's entries
        self.conflicts: Final = set(conflicts)  # keys whose replacement does not include the local edit
        self.position = 0  # counts the changes to `records` in this run
        self._positions: Final[dict[str, int]] = {}
        self._entries = Entries({}, Absence.UNCHANGED)
        self._has_observed = False
        self._revision = 0  # at the previous observation
        for record in records:
            self._put(record)
        self.is_saved = True

    def observe(self, entries: Entries, revision: int, written: Collection[str] = ()) -> None:
        """Record local changes. The `written` keys count as changed even if their values are the same.

        Any other change gets the revision of the previous observation. If it is only found after a crash or
        a pause, it therefore loses against what the partner has changed in the meantime.
        """
        absent = [
            key for key, digest in self.seen.items() if key not in entries.values and digest[0] != _UNLISTED
        ]
        for key in (*entries.values, *(absent if entries.absence is Absence.DELETED else ())):
            value, record = entries.values.get(key), self.records.get(key)
            digest, since = digest_of(value), revision if key in written else self._revision
            if record is None:
                self._put(Record(key, Stamp(since, 1, self.rank), digest, value))
            elif key in written or digest not in {record.digest, *self.seen.get(key, "").split(_UNLISTED)}:
                stamp = Stamp(max(since, record.stamp.revision), record.stamp.changes + 1, self.rank)
                self._put(Record(key, stamp, digest, value, self._base_of_edit(record)))
            elif digest == record.digest and not record.is_complete:
                self._put(msgspec.structs.replace(record, value=value))
            self._see(key, digest)
        if entries.absence is Absence.MISSING:
            for key in absent if self._has_observed else self.records.keys() - entries.values.keys():
                # A crash may have come between applying the record and saving that fact.
                digests = dict.fromkeys((*self.seen.get(key, "").split(_UNLISTED), self.records[key].digest))
                self._see(key, "".join(_UNLISTED + each for each in list(digests)[-_DIGESTS_MAX:] if each))
        self._has_observed = True
        self._entries, self._revision = entries, 0 if entries.confirms_edits else revision

    def _base_of_edit(self, record: Record) -> Stamp | None:
        if record.stamp.rank == self.rank:
            return record.base
        return record.stamp if record.digest == self.seen.get(record.key, "") else None

    def receive(self, records: Iterable[Record]) -> None:
        """Keep those of the partner's records that are newer."""
        for record in records:
            known = self.records.get(record.key)
            if record.is_complete and (known is None or _order(record) > _order(known)):
                if known is not None and known.stamp.rank == self.rank and _is_concurrent(record, known):
                    self.conflicts.add(record.key)
                self._put(record)

    def replacements(self) -> dict[str, Replacement]:
        """Return the changes that the owner lacks."""
        return {
            key: Replacement(self._entries.values.get(key), record.value)
            for key, record in self.records.items()
            if record.digest != self.seen.get(key, "") and record.is_complete
        }

    def mark_applied(self, keys: Iterable[str]) -> None:
        """Record that the owner has applied these replacements."""
        for key in keys:
            self._see(key, self.records[key].digest)

    def after(self, position: int) -> Iterator[tuple[int, Record]]:
        """Yield the complete records that have changed after a position, each with its own."""
        for key, record in self.records.items() if position < self.position else ():
            if self._positions[key] > position and record.is_complete:
                yield self._positions[key], record

    def trim(self) -> list[str]:
        """Forget the oldest records that the owner does not list, and return their keys."""
        if len(self.records) <= PAST_MAX:
            return []
        is_log = self._entries.absence is Absence.UNCHANGED
        past = [
            key for key, record in self.records.items() if is_log or not (record.digest or key in self.seen)
        ]
        oldest = sorted(past, key=lambda key: self.records[key].stamp)[:-PAST_MAX]
        for key in oldest:
            del self.records[key], self._positions[key]
            self.conflicts.discard(key)
            self._see(key, "")
        return oldest

    def _put(self, record: Record) -> None:
        self.records.pop(record.key, None)
        self.position += 1
        self.records[record.key], self._positions[record.key] = record, self.position
        self.is_saved = False

    def _see(self, key: str, digest: str) -> None:
        self.is_saved &= self.seen.pop(key, "") == digest
        if digest:
            self.seen[key] = digest
        if key in self.conflicts and digest == self.records[key].digest:
            self.conflicts.remove(key)
            self.is_saved = False


def _is_concurrent(newer: Record, older: Record) -> bool:
    """Return whether another gateway made a different version without having the older one."""
    is_included = newer.stamp.rank == older.stamp.rank or (
        newer.base is not None and newer.base >= older.stamp
    )
    return newer.digest != older.digest and not is_included


def _order(record: Record) -> tuple[Stamp, str, bool]:
    return record.stamp, record.digest, record.is_complete
