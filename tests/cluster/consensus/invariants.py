"""Consensus invariants, checked against all output of the members.

`CheckedStrategy` wraps an algorithm and, without changing its behaviour, reports its reads, writes, commits
and state
to the checker. The checks cover safety only: they do not predict what a member should do next.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.raft.messages import Voted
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


class InvariantViolationError(AssertionError):
    """A consensus invariant was violated."""


class Invariants:
    """Checker for the invariants common to all algorithms. All members of a group report to one instance."""

    def __init__(self, name: str) -> None:
        """Create a checker whose error messages start with `name`, for example the seed."""
        self.name = name
        self.leaders: dict[int, NodeId] = {}  # by term
        self.applied: dict[int, tuple[int, bytes]] = {}  # (kind, data) of each entry, as first applied
        self.shown = 0  # highest index applied by any member; a client may know its result
        self.members: Members | None = None  # membership from the last change applied by any member
        self.on_decided: Callable[[int, int | None, Members], None] | None = None  # (index, term, members)
        self._audits: dict[NodeId, Audit] = {}
        self._pending_reads: dict[tuple[NodeId, int], int] = {}
        self._decided = 0

    def fork(self) -> Invariants:
        """Return an independent copy, for probing a member without affecting the real run."""
        other = copy.copy(self)
        for name, value in vars(self).items():
            if isinstance(value, dict):
                inner = {
                    key: copy.copy(item) if isinstance(item, dict | set) else item
                    for key, item in value.items()
                }
                setattr(other, name, inner)
            elif isinstance(value, list):
                setattr(other, name, [*value])
        other.on_decided = None
        return other

    def violation(self, message: str) -> InvariantViolationError:
        """Return the exception to raise for a violation."""
        return InvariantViolationError(f"{self.name}: {message}")

    # Reports from members

    def on_replay_start(self, node: NodeId) -> None:
        """Note that a member is about to replay its log."""

    def on_record_replayed(self, node: NodeId, record: Record) -> None:
        """Note a record that a starting member replays from its log."""

    def on_started(self, node: NodeId, snapshot: Snapshot | None) -> None:
        """Note that a member has started, and discard its previous volatile state."""
        self._audits.pop(node, None)
        for key in [key for key in self._pending_reads if key[0] == node]:
            del self._pending_reads[key]

    def on_read_requested(self, node: NodeId, number: int) -> None:
        """Note that a read was requested."""
        self._pending_reads[node, number] = self.shown

    def on_ready(self, node: NodeId, ready: Ready, audit: Audit) -> None:
        """Check a `Ready` batch produced by a member."""
        for entry in ready.committed:
            self._apply(node, entry, audit)
        for read in ready.reads:
            visible = self._pending_reads.pop((node, read.id), 0)
            if read.index < visible:
                raise self.violation(
                    f"member {node} reads at entry {read.index}, {visible} was shown before it asked"
                )

    def _apply(self, node: NodeId, entry: Record, audit: Audit) -> None:
        if entry.index > self.shown:
            self.shown = entry.index
            if entry.kind == Kind.MEMBERS:
                self.members = msgspec.msgpack.decode(entry.data, type=Members)
        if node in audit.members.witnesses and not entry.data:
            return
        content = (entry.kind, entry.data)
        if self.applied.setdefault(entry.index, content) != content:
            raise self.violation(
                f"member {node} applies {content} as entry {entry.index}, another applied"
                f" {self.applied[entry.index]}"
            )

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        """Check an outgoing message. Its promises must hold from now on, even if the sender crashes."""

    def new_log_model(self) -> LogModel:
        """Return an empty model of a member's on-disk log."""
        return LogModel()

    def term_of(self, node: NodeId, index: int) -> int | None:
        """Return the term of a member's entry, or None if terms do not identify entries in this algorithm."""
        return None

    def members_of(self, audit: Audit) -> Members:
        """Return the members that had to agree on the last entry that a member knows to be committed."""
        return audit.members

    def check_state(self, node: NodeId, audit: Audit) -> None:
        """Check a member's state after each of its steps."""
        before = self._audits.get(node)
        self._audits[node] = audit
        if before is not None:
            if audit.term < before.term:
                raise self.violation(f"member {node} goes from term {before.term} back to {audit.term}")
            if audit.committed < before.committed:
                raise self.violation(
                    f"member {node} knew entries up to {before.committed} as decided, now {audit.committed}"
                )
        if audit.role == "leader" and self.leaders.setdefault(audit.term, node) != node:
            raise self.violation(
                f"members {self.leaders[audit.term]} and {node} both lead in term {audit.term}"
            )
        if audit.committed > self._decided:
            self._decided = audit.committed
            if self.on_decided is not None:
                self.on_decided(audit.committed, self.term_of(node, audit.committed), self.members_of(audit))


class LogModel:
    """A model of one member's log, built from the records that it writes."""

    def __init__(self) -> None:
        self.base = 0
        self.base_term: int | None = 0
        self.entries: dict[int, Record] = {}

    def term_of(self, index: int) -> int | None:
        if index == self.base:
            return self.base_term
        entry = self.entries.get(index)
        return None if entry is None else entry.term

    def has(self, index: int, term: int | None) -> bool:
        """Return whether the log has the entry. A `term` of None matches any term."""
        return index <= self.base or (index in self.entries and term in {None, self.entries[index].term})

    def reset(self, base: int, term: int | None) -> None:
        self.base, self.base_term = base, term
        self.entries.clear()

    def add(self, record: Record) -> None:
        index = record.index
        if record.kind <= ENTRY_KIND_MAX:
            if not self.entries and index != self.base + 1:  # the start of the log was compacted
                self.reset(index - 1, None)
            self.entries[index] = record
        elif record.kind == Kind.TRUNCATE:
            for void in [stored for stored in self.entries if stored >= index]:
                del self.entries[void]
        elif record.kind == Kind.BASE:
            self.reset(index, record.term)


class RaftInvariants(Invariants):
    """The invariants in figure 3 of the extended Raft paper, plus one vote per term."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.votes: dict[tuple[int, NodeId], NodeId] = {}
        self.decided: dict[int, int] = {}  # term of each entry that some member knows to be committed
        self._books: dict[NodeId, LogModel] = {}
        self._entries: dict[tuple[int, int], tuple[int | None, int, bytes]] = {}

    def term_of(self, node: NodeId, index: int) -> int | None:
        return self._books[node].term_of(index)

    def on_record_replayed(self, node: NodeId, record: Record) -> None:
        self._books.setdefault(node, LogModel()).add(record)

    def on_replay_start(self, node: NodeId) -> None:
        self._books[node] = LogModel()

    def on_started(self, node: NodeId, snapshot: Snapshot | None) -> None:
        super().on_started(node, snapshot)
        book = self._books.setdefault(node, LogModel())
        if snapshot is not None and book.term_of(snapshot.index) != snapshot.term:
            book.reset(snapshot.index, snapshot.term)

    def on_ready(self, node: NodeId, ready: Ready, audit: Audit) -> None:
        for record in ready.records:
            self._write(node, record, is_witness=node in audit.members.witnesses)
        super().on_ready(node, ready, audit)

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        if isinstance(message, Voted) and message.is_granted and not message.is_trial:
            self._vote(node, to, message.term)

    def _vote(self, voter: NodeId, candidate: NodeId, term: int) -> None:
        """Check that each server votes for at most one candidate in a given term (5.2)."""
        first_vote = self.votes.setdefault((term, voter), candidate)
        if first_vote != candidate:
            raise self.violation(f"member {voter} votes for {first_vote} and for {candidate} in term {term}")

    def _write(self, node: NodeId, record: Record, *, is_witness: bool) -> None:
        """Check log matching: the same index and term imply the same entry and the same predecessors."""
        book = self._books.setdefault(node, LogModel())
        if record.kind <= ENTRY_KIND_MAX:
            before = book.term_of(record.index - 1)
            position = (record.index, record.term)
            existing = self._entries.get(position)
            if existing is None and not is_witness:
                self._entries[position] = (before, record.kind, record.data)
            elif existing is not None:
                is_same = is_witness or existing[1:] == (record.kind, record.data)
                if not is_same or (None not in {before, existing[0]} and before != existing[0]):
                    raise self.violation(
                        f"member {node} has {record} behind term {before}, another has {existing} there"
                    )
        book.add(record)

    def check_state(self, node: NodeId, audit: Audit) -> None:
        before = self._audits.get(node)
        was_leader = before is not None and before.role == "leader" and before.term == audit.term
        if before is not None and before.term == audit.term and before.voted_for not in {0, audit.voted_for}:
            raise self.violation(
                f"member {node} forgets its vote for {before.voted_for} in term {audit.term}"
            )
        super().check_state(node, audit)
        if audit.role == "leader" and not was_leader:
            self._vote(node, node, audit.term)
            for index, term in self.decided.items():
                self._must_have(node, audit.term, index, term)
        self._decide(node, audit, 0 if before is None else before.committed)

    def _decide(self, node: NodeId, audit: Audit, after: int) -> None:
        """Check that a committed entry never changes and that every later leader has it."""
        book = self._books.setdefault(node, LogModel())
        for index in range(max(after, book.base) + 1, audit.committed + 1):
            term = book.term_of(index)
            if term is None:
                raise self.violation(f"member {node} knows entry {index} as decided, and does not have it")
            committed_term = self.decided.get(index)
            if committed_term is None:
                self.decided[index] = term
                for other, leader in self._audits.items():
                    if leader.role == "leader" and leader.term > audit.term:
                        self._must_have(other, leader.term, index, term)
            elif committed_term != term:
                raise self.violation(
                    f"entry {index} was decided in term {committed_term}, member {node} knows it as of "
                    f"term {term}"
                )

    def _must_have(self, leader: NodeId, leads: int, index: int, term: int) -> None:
        """Check leader completeness (5.4)."""
        book = self._books[leader]
        if term <= leads and index > book.base and book.term_of(index) != term:
            raise self.violation(
                f"member {leader} leads term {leads} without entry {index} of term {term}, which is decided"
            )


class CheckedStrategy:
    """A wrapper that reports a strategy's input and output to the invariant checker."""

    def __init__(self, strategy: Any, node: NodeId, laws: Invariants) -> None:
        self._strategy, self._node, self._laws = strategy, node, laws

    def __getattr__(self, name: str) -> Any:
        return getattr(self._strategy, name)

    def read_index(self, id: int, now_ns: int) -> None:  # noqa: A002 - name set by the protocol
        self._laws.on_read_requested(self._node, id)
        self._strategy.read_index(id, now_ns)

    def ready(self, now_ns: int) -> Ready | None:
        ready: Ready | None = self._strategy.ready(now_ns)
        audit = self._strategy.audit()
        if ready is not None:
            self._laws.on_ready(self._node, ready, audit)
        self._laws.check_state(self._node, audit)
        return ready


def has_quorum(members: Members, holders: set[NodeId]) -> bool:
    """Return whether `holders` form a quorum, also during a membership change."""
    return quorum.is_quorum(members, holders)
