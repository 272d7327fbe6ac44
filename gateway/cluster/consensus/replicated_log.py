"""One member's gapless log, which tracks the entries that are durable, committed and handed out to be
applied.
"""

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
    """The log as recovered at startup. Add the records oldest first, then the newest snapshot."""

    def __init__(self, members: Members, *, memory_bytes_max: int) -> None:
        """`members` is the initial membership of a new cluster."""
        self.membership = Membership(members)
        self.view = LogView()
        # whether the snapshot superseded the log, so that a BASE record must be written first
        self.is_superseded = False
        self._memory_bytes_max: Final = memory_bytes_max
        self._is_begun = False

    def add(self, record: Record) -> None:
        """Replay one record. Raises `InvariantError` if it cannot follow the previous ones."""
        kind, index = record.kind, record.index
        if kind <= ENTRY_KIND_MAX:
            # the start of the log was compacted; `apply_snapshot` completes it from a snapshot
            if not self._is_begun:
                self._start_at(index - 1, 0)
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
            self._start_at(index, record.term)
            self.membership = Membership(decode_members(record.data), index)
        else:
            raise InvariantError(f"log: unexpected record of kind {kind} at entry {index}")

    def _start_at(self, base: int, term: int) -> None:
        self.view = LogView(base=base, base_term=term)
        self._is_begun = True

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Apply the newest durable snapshot, and discard the entries that it covers.

        Raises `InvariantError` if entries between the snapshot and the log are missing.
        """
        index, view = snapshot.index, self.view
        if view.base > index:
            raise InvariantError(f"log: begins after entry {view.base}, but the snapshot ends at {index}")
        if view.base == index and (view.term_of(index + 1) or 0) >= snapshot.term:
            view.set_base_term(snapshot.term)  # the segment with that entry may have been deleted
        elif view.term_of(index) == snapshot.term:
            view.compact(index)
        else:  # the whole log is older than the snapshot or conflicts with it
            self.view = LogView(base=index, base_term=snapshot.term)
            self.membership = Membership(snapshot.members, index)
            self.is_superseded = True
            return
        self.membership.restore_at(index, snapshot.members)


class Mark(msgspec.Struct):
    """Describes one write: the last entry that it makes durable, and an algorithm-specific state."""

    last: int
    state: int = 0


class ReplicatedLog:
    """The log of a running member. `durable` never includes an entry that has since been overwritten."""

    def __init__(self, recovered: RecoveredLog, agenda: Agenda[Mark], *, apply_bytes: int) -> None:
        """`apply_bytes` limits the size of the entries handed out at once."""
        self.view = view = recovered.view
        self.membership = recovered.membership
        self.committed = view.base
        self.handed = view.base
        self.applied = view.base
        self.durable = view.last
        self._agenda: Final = agenda
        self._apply_bytes: Final = apply_bytes
        self._fetched: tuple[Record, ...] = ()
        self._is_fetching = False
        if recovered.is_superseded:
            agenda.records.append(Record(Kind.BASE, view.base, view.last_term, encode_members(self.members)))

    @property
    def members(self) -> Members:
        """The newest membership in the log, committed or not."""
        return self.membership.now

    def append(self, entries: Iterable[Record]) -> None:
        """Append entries, and queue them for writing."""
        entries = tuple(entries)
        self.view.append(entries)
        self._agenda.records += entries
        for entry in entries:
            if entry.kind == Kind.MEMBERS:
                self.membership.add(entry.index, decode_members(entry.data))

    def truncate(self, index: int) -> None:
        """Remove the entries from `index` onwards, so that writes in flight no longer count for them."""
        if index <= self.committed:
            raise InvariantError(
                f"cannot truncate entry {index}: entries up to {self.committed} are committed"
            )
        self._agenda.records.append(Record(Kind.TRUNCATE, index, 0))
        self.view.truncate(index)
        self.membership.truncate(index)
        self._mark_not_durable_from(index)

    def _mark_not_durable_from(self, index: int) -> None:
        self.durable = min(self.durable, index - 1)
        for mark in self._agenda.in_flight:
            mark.last = min(mark.last, index - 1)

    def merge(self, entries: Sequence[Record]) -> None:
        """Merge entries from another member. Local entries are removed only where they conflict."""
        for position, entry in enumerate(entries):
            local_term = self.view.term_of(entry.index)
            if local_term == entry.term:
                continue
            if local_term is not None:
                self.truncate(entry.index)
            self.append(entries[position:])
            return

    def merge_snapshot(self, snapshot: Snapshot) -> None:
        """Merge the leader's snapshot. The log is replaced only if it lacks the snapshot's last entry."""
        if snapshot.index > self.committed:
            if self.view.term_of(snapshot.index) == snapshot.term:
                # the log already has these entries, now known to be committed
                self.committed = snapshot.index
            else:
                self.replace(snapshot)

    def replace(self, snapshot: Snapshot) -> None:
        """Replace the log with an empty one that starts after a snapshot."""
        self._mark_not_durable_from(1)
        self._agenda.records.append(
            Record(Kind.BASE, snapshot.index, snapshot.term, encode_members(snapshot.members))
        )
        self._agenda.snapshot = snapshot
        self.view = LogView(base=snapshot.index, base_term=snapshot.term)
        self.membership = Membership(snapshot.members, snapshot.index)
        self._fetched, self._is_fetching = (), False
        self.committed = self.handed = self.applied = snapshot.index

    def on_persisted(self, mark: Mark) -> None:
        """Record that a write is durable."""
        self.durable = max(self.durable, mark.last)

    def pop_committed(self) -> tuple[Record, ...]:
        """Return the next entries to apply, which are committed and locally durable."""
        upto = min(self.committed, self.durable)
        if self.handed >= upto or self._is_fetching:
            return ()
        entries: Sequence[Record] | None = self._fetched
        if not entries:
            entries = self.view.read(self.handed + 1, upto, self._apply_bytes)
        if entries is None:  # after a restart, only the tail of the log is in memory
            self._is_fetching = True
            self._agenda.loads.append(Load(self.handed + 1, upto, NOBODY))
            return ()
        self._fetched = ()
        self.handed = entries[-1].index
        return tuple(entries)

    def on_fetched(self, load: Load, entries: Sequence[Record]) -> None:
        """Accept entries to apply that were loaded from disk."""
        self._is_fetching = False
        if load.first != self.handed + 1:  # a snapshot was installed in the meantime
            return
        if not entries:
            raise InvariantError(f"entry {load.first} is neither in a snapshot nor in the log")
        self._fetched = tuple(entries)
