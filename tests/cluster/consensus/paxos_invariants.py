"""Invariants of acceptors, proposers and learners, from "Paxos Made Simple"."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.cluster.consensus.paxos.messages import Accept, Accepted, Promise
from gateway.cluster.consensus.strategy import (
    ENTRY_KIND_MAX,
    Audit,
    Kind,
    Members,
    NodeId,
    Ready,
    Record,
    Snapshot,
)
from tests.cluster.consensus.invariants import Invariants, LogModel

WINDOW = 8  # small, so that tests reach the limit


class PaxosLogModel(LogModel):
    """A Paxos log model: slots are filled in any order, and values accepted after a snapshot's index are
    kept.
    """

    def has(self, index: int, term: int | None) -> bool:
        """Return whether the slot was accepted in this ballot or a higher one, which has the same value."""
        entry = self.entries.get(index)
        return index <= self.base or (entry is not None and entry.term >= (term or 0))

    def reset(self, base: int, term: int | None) -> None:
        self.base, self.base_term = max(base, self.base), term
        self.entries = {slot: entry for slot, entry in self.entries.items() if slot > base}

    def add(self, record: Record) -> None:
        if record.kind <= ENTRY_KIND_MAX:
            self.entries[record.index] = record
        elif record.kind == Kind.BASE:
            self.reset(record.index, record.term)


class PaxosInvariants(Invariants):
    """Checks that each slot has one value and that an acceptor's promises survive any failure."""

    def __init__(self, name: str, *, window: int = WINDOW) -> None:
        super().__init__(name)
        self._window = window
        self._rosters: list[tuple[int, Members]] = []  # (first slot in which it is in effect, membership)
        self._books: dict[NodeId, PaxosLogModel] = {}
        self._promised: dict[NodeId, int] = {}
        self._accepted: dict[NodeId, dict[int, int]] = {}  # ballot of each slot, as reported to other members
        self._proposed: dict[tuple[int, int], tuple[int, bytes]] = {}  # by ballot and slot
        self._chosen: dict[int, tuple[int, int, bytes]] = {}  # by slot: (ballot, kind, data)

    def new_log_model(self) -> LogModel:
        return PaxosLogModel()

    def term_of(self, node: NodeId, index: int) -> int | None:
        return self._books[node].term_of(index)

    # Disk state

    def on_replay_start(self, node: NodeId) -> None:
        self._books[node] = PaxosLogModel()

    def on_record_replayed(self, node: NodeId, record: Record) -> None:
        self._books.setdefault(node, PaxosLogModel()).add(record)

    def on_started(self, node: NodeId, snapshot: Snapshot | None) -> None:
        super().on_started(node, snapshot)
        book = self._books.setdefault(node, PaxosLogModel())
        if snapshot is not None:
            book.reset(snapshot.index, snapshot.term)

    def on_ready(self, node: NodeId, ready: Ready, audit: Audit) -> None:
        for record in ready.records:
            self._books[node].add(record)
        super().on_ready(node, ready, audit)

    # Messages

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        if isinstance(message, Accept):
            for entry in message.entries:
                self._propose(node, entry)
        elif isinstance(message, Accepted) and message.slots:
            self._check_promise(node, message.ballot)
            accepted = self._accepted.setdefault(node, {})
            accepted.update(dict.fromkeys(message.slots, message.ballot))
        elif isinstance(message, Promise):
            self._check_promise(node, message.ballot)
            self._compare(node, message)

    def _propose(self, node: NodeId, entry: Record) -> None:
        """Check P2b, and that a proposal number is never used for two different values."""
        value = (entry.kind, entry.data)
        if self._proposed.setdefault((entry.term, entry.index), value) != value:
            raise self.violation(f"member {node} proposes {entry}, and proposed another value in that ballot")
        ballot, *chosen = self._chosen.get(entry.index, (entry.term + 1, *value))
        if entry.term >= ballot and value != tuple(chosen):
            raise self.violation(
                f"member {node} proposes {entry}, and {chosen} was chosen in ballot {ballot}"
            )

    def _check_promise(self, node: NodeId, ballot: int) -> None:
        """Check P1a: an acceptor that responded to a prepare request accepts nothing with a lower number."""
        promised = self._promised.get(node, 0)
        if ballot < promised:
            raise self.violation(f"member {node} takes part in ballot {ballot}, and promised {promised}")
        self._promised[node] = ballot

    def _compare(self, node: NodeId, promise: Promise) -> None:
        """Check that the response has "the highest-numbered proposal (if any) that it has accepted".

        A decided slot is not accepted again in a higher ballot, because its value cannot change.
        """
        reported = {entry.index: entry.term for entry in promise.accepted}
        for slot, ballot in self._accepted.get(node, {}).items():
            if slot in self._chosen:
                ballot = min(ballot, self._chosen[slot][0])
            is_covered = max(promise.first, promise.committed + 1) <= slot <= promise.upto
            if is_covered and reported.get(slot, 0) < ballot:
                raise self.violation(
                    f"member {node} accepted slot {slot} in ballot {ballot}, and says {reported.get(slot)}"
                )

    # Decisions

    def _apply(self, node: NodeId, entry: Record, audit: Audit) -> None:
        super()._apply(node, entry, audit)
        if self._rosters:
            self.members = self._members_at(self.shown + 1)

    def check_state(self, node: NodeId, audit: Audit) -> None:
        if not self._rosters:
            self._rosters = [(0, audit.members)]
        book, before = self._books[node], self._audits.get(node)
        for slot in range(max(book.base, before.committed if before else 0) + 1, audit.committed + 1):
            entry = book.entries.get(slot)
            if entry is None:
                raise self.violation(f"member {node} knows slot {slot} as decided, and has nothing there")
            if slot > self._decided:
                self._chosen[slot] = (entry.term, entry.kind, entry.data)
                if entry.kind == Kind.MEMBERS:
                    members = msgspec.msgpack.decode(entry.data, type=Members)
                    self._rosters.append((slot + self._window, members))
        super().check_state(node, audit)

    def members_of(self, audit: Audit) -> Members:
        """Return the membership in effect. A change takes effect one window after it is decided."""
        return self._members_at(audit.committed)

    def _members_at(self, slot: int) -> Members:
        return next(members for start, members in reversed(self._rosters) if start <= slot)
