"""A log without gaps as one member has it: what is in it, durable, decided and handed out to be applied."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.log_view import LogView
from gateway.cluster.consensus.membership import Membership, decode_members, encode_members
from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, NOBODY, Kind, Load, Members, Record, Snapshot
from gateway.core.errors import InvariantError


class RecoveredLog:
    """What is found of such a log at a start: the records, oldest first, then the newest snapshot."""

    def __init__(self, members: Members, *, memory_bytes_max: int) -> None:
        """`members`: of a new cluster, those it begins with."""
        self.membership = Membership(members)
        self.view = LogView()
        self.is_void = False  # whether the log must say anew where it begins, before anything else
        self._memory_bytes_max: Final = memory_bytes_max
        self._is_begun = False

    def add(self, record: Record) -> None:
        """One more. Raises `InvariantError` for one that cannot follow."""
        kind, index = record.kind, record.index
        if kind <= ENTRY_KIND_MAX:
            if not self._is_begun:  # the log was cut off in front: a snapshot tells more, see `settle`
                self._begin(index - 1, 0)
            self.view.append((record,))
            if kind == Kind.MEMBERS:
                self.membership.add(index, decode_members(record.data))
            self.view.trim(index, self._memory_bytes_max)
        elif kind == Kind.TRUNCATE:
            self.membership.truncate(index)
            if index > self.view.base:
                self.view.truncate(min(index, self.view.last + 1))
            else:
                self._is_begun = False
        elif kind == Kind.BASE:
            self._begin(index, record.term)
            self.membership = Membership(decode_members(record.data), index)
        else:
            raise InvariantError(f"log: a record of kind {kind} at entry {index}, which has no place there")

    def _begin(self, base: int, term: int) -> None:
        self.view = LogView(base=base, base_term=term)
        self._is_begun = True

    def settle(self, snapshot: Snapshot) -> None:
        """What the newest durable snapshot holds need not be known from the log.

        Raises `InvariantError` where entries between it and the log are missing.
        """
        index, view = snapshot.index, self.view
        if view.base > index:
            raise InvariantError(f"log: begins behind entry {view.base}, the snapshot ends at {index}")
        if view.base == index and (view.term_of(index + 1) or 0) >= snapshot.term:
            view.know_base(snapshot.term)  # the segment that told it may be deleted
        elif view.term_of(index) == snapshot.term:
            view.compact(index)
        else:  # everything in the log is older than the snapshot, or void
            self.view = LogView(base=index, base_term=snapshot.term)
            self.membership = Membership(snapshot.members, index)
            self.is_void = True
            return
        self.membership.begin_at(index, snapshot.members)


class Mark(msgspec.Struct):
    """Of one write: the last entry that is durable with it, and what the algorithm adds."""

    last: int
    state: int = 0


class ReplicatedLog:
    """`durable` never counts an entry that was written over meanwhile."""

    def __init__(self, found: RecoveredLog, agenda: Agenda[Mark], *, apply_bytes: int) -> None:
        """`apply_bytes`: of entries handed out at once."""
        self.view = view = found.view
        self.membership = found.membership
        self.committed = view.base
        self.handed = view.base
        self.applied = view.base
        self.durable = view.last
        self._agenda: Final = agenda
        self._apply_bytes: Final = apply_bytes
        self._fetched: tuple[Record, ...] = ()
        self._is_fetching = False
        if found.is_void:
            agenda.records.append(Record(Kind.BASE, view.base, view.last_term, encode_members(self.members)))

    @property
    def members(self) -> Members:
        """The newest in the log, decided or not."""
        return self.membership.now

    def append(self, entries: Iterable[Record]) -> None:
        """Put entries behind the last."""
        entries = tuple(entries)
        self.view.append(entries)
        self._agenda.records += entries
        for entry in entries:
            if entry.kind == Kind.MEMBERS:
                self.membership.add(entry.index, decode_members(entry.data))

    def truncate(self, index: int) -> None:
        """Entries from `index` on are void, and so is what was being written of them."""
        if index <= self.committed:
            raise InvariantError(f"entry {index} is decided (up to {self.committed}), and would be changed")
        self._agenda.records.append(Record(Kind.TRUNCATE, index, 0))
        self.view.truncate(index)
        self.membership.truncate(index)
        self._forget_from(index)

    def _forget_from(self, index: int) -> None:
        self.durable = min(self.durable, index - 1)
        for mark in self._agenda.under_way:
            mark.last = min(mark.last, index - 1)

    def take(self, entries: Sequence[Record]) -> None:
        """Entries that another member has: only where they differ is anything removed."""
        for place, entry in enumerate(entries):
            known = self.view.term_of(entry.index)
            if known == entry.term:
                continue
            if known is not None:
                self.truncate(entry.index)
            self.append(entries[place:])
            return

    def replace(self, snapshot: Snapshot) -> None:
        """Begin again behind a snapshot."""
        self._forget_from(1)
        self._agenda.records.append(
            Record(Kind.BASE, snapshot.index, snapshot.term, encode_members(snapshot.members))
        )
        self._agenda.snapshot = snapshot
        self.view = LogView(base=snapshot.index, base_term=snapshot.term)
        self.membership = Membership(snapshot.members, snapshot.index)
        self._fetched, self._is_fetching = (), False
        self.committed = self.handed = self.applied = snapshot.index

    def persisted(self, mark: Mark) -> None:
        """A write is durable."""
        self.durable = max(self.durable, mark.last)

    def take_committed(self) -> tuple[Record, ...]:
        """Entries to be applied: decided, and durable here."""
        upto = min(self.committed, self.durable)
        if self.handed >= upto or self._is_fetching:
            return ()
        found: Sequence[Record] | None = self._fetched
        if not found:
            found = self.view.read(self.handed + 1, upto, self._apply_bytes)
        if found is None:  # since a start: only the end of the log was kept in memory
            self._is_fetching = True
            self._agenda.loads.append(Load(self.handed + 1, upto, NOBODY))
            return ()
        self._fetched = ()
        self.handed = found[-1].index
        return tuple(found)

    def fetched(self, load: Load, entries: Sequence[Record]) -> None:
        """Entries to be applied came back from the log."""
        self._is_fetching = False
        if load.first != self.handed + 1:  # a snapshot was faster
            return
        if not entries:
            raise InvariantError(f"entry {load.first} is in no snapshot, and the log has it no more")
        self._fetched = tuple(entries)
