"""What must always be true of members that decide together, looked at in everything they say.

`Watched` stands between an algorithm and whoever carries it out. It changes nothing and tells the laws what
was asked, written, decided and believed. Nothing here knows what a member ought to do next: only what must
never be.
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


class Broken(AssertionError):
    """Something is so that must never be."""


class Laws:
    """Those of every algorithm. One of it for each group, told by all its members."""

    def __init__(self, name: str) -> None:
        """`name`: stands in front of what is wrong, such as the seed."""
        self.name = name
        self.leaders: dict[int, NodeId] = {}  # by term
        self.applied: dict[int, tuple[int, bytes]] = {}  # (kind, data) of each entry, as first handed out
        self.shown = 0  # the last entry that anybody applied: its answer may be known to a client
        self.members: Members | None = None  # of the last change that anybody applied
        self.on_decided: Callable[[int, int | None, Members], None] | None = None  # (entry, its term, who)
        self._told: dict[NodeId, Audit] = {}
        self._asked: dict[tuple[NodeId, int], int] = {}
        self._decided = 0

    def fork(self) -> Laws:
        """All that was said, for a member that is only asked what it would say: nobody else hears of it."""
        other = copy.copy(self)
        for name, value in vars(self).items():
            if isinstance(value, dict):
                inner = {
                    key: copy.copy(one) if isinstance(one, dict | set) else one for key, one in value.items()
                }
                setattr(other, name, inner)
            elif isinstance(value, list):
                setattr(other, name, [*value])
        other.on_decided = None
        return other

    def broken(self, what: str) -> Broken:
        """To be raised."""
        return Broken(f"{self.name}: {what}")

    # What members say

    def forget(self, node: NodeId) -> None:
        """A member is about to read its log."""

    def found(self, node: NodeId, record: Record) -> None:
        """A member that starts reads a record of its log."""

    def began(self, node: NodeId, snapshot: Snapshot | None) -> None:
        """A member starts; what it believed before is forgotten."""
        self._told.pop(node, None)
        for key in [key for key in self._asked if key[0] == node]:
            del self._asked[key]

    def asks(self, node: NodeId, number: int) -> None:
        """A read is asked for."""
        self._asked[node, number] = self.shown

    def said(self, node: NodeId, ready: Ready, told: Audit) -> None:
        """A member wants something done."""
        for entry in ready.committed:
            self._apply(node, entry, told)
        for read in ready.reads:
            shown = self._asked.pop((node, read.id), 0)
            if read.index < shown:
                raise self.broken(
                    f"member {node} reads at entry {read.index}, {shown} was shown before it asked"
                )

    def _apply(self, node: NodeId, entry: Record, told: Audit) -> None:
        if entry.index > self.shown:
            self.shown = entry.index
            if entry.kind == Kind.MEMBERS:
                self.members = msgspec.msgpack.decode(entry.data, type=Members)
        if node in told.members.witnesses and not entry.data:
            return
        what = (entry.kind, entry.data)
        if self.applied.setdefault(entry.index, what) != what:
            raise self.broken(
                f"member {node} applies {what} as entry {entry.index}, another applied"
                f" {self.applied[entry.index]}"
            )

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        """A message goes out: what it promises holds from now on, whatever happens to its sender."""

    def new_book(self) -> Book:
        """To write along what is on a disk."""
        return Book()

    def term_of(self, node: NodeId, index: int) -> int | None:
        """Of an entry as this member has it; None where terms do not tell entries apart."""
        return None

    def members_of(self, told: Audit) -> Members:
        """Those that had to agree on the last entry that a member knows as decided."""
        return told.members

    def look(self, node: NodeId, told: Audit) -> None:
        """What a member believes, after each of its steps."""
        before = self._told.get(node)
        self._told[node] = told
        if before is not None:
            if told.term < before.term:
                raise self.broken(f"member {node} goes from term {before.term} back to {told.term}")
            if told.committed < before.committed:
                raise self.broken(
                    f"member {node} knew entries up to {before.committed} as decided, now {told.committed}"
                )
        if told.role == "leader" and self.leaders.setdefault(told.term, node) != node:
            raise self.broken(f"members {self.leaders[told.term]} and {node} both lead in term {told.term}")
        if told.committed > self._decided:
            self._decided = told.committed
            if self.on_decided is not None:
                self.on_decided(told.committed, self.term_of(node, told.committed), self.members_of(told))


class Book:
    """The log of one member of one group, written along."""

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
        """`term` None: whichever."""
        return index <= self.base or (index in self.entries and term in {None, self.entries[index].term})

    def begin(self, base: int, term: int | None) -> None:
        self.base, self.base_term = base, term
        self.entries.clear()

    def add(self, record: Record) -> None:
        index = record.index
        if record.kind <= ENTRY_KIND_MAX:
            if not self.entries and index != self.base + 1:  # the log was cut off in front
                self.begin(index - 1, None)
            self.entries[index] = record
        elif record.kind == Kind.TRUNCATE:
            for void in [known for known in self.entries if known >= index]:
                del self.entries[void]
        elif record.kind == Kind.BASE:
            self.begin(index, record.term)


class RaftLaws(Laws):
    """Figure 3 of the extended paper, and one vote in a term."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.votes: dict[tuple[int, NodeId], NodeId] = {}
        self.decided: dict[int, int] = {}  # the term of each entry that some member knows as decided
        self._books: dict[NodeId, Book] = {}
        self._entries: dict[tuple[int, int], tuple[int | None, int, bytes]] = {}

    def term_of(self, node: NodeId, index: int) -> int | None:
        return self._books[node].term_of(index)

    def found(self, node: NodeId, record: Record) -> None:
        self._books.setdefault(node, Book()).add(record)

    def forget(self, node: NodeId) -> None:
        self._books[node] = Book()

    def began(self, node: NodeId, snapshot: Snapshot | None) -> None:
        super().began(node, snapshot)
        book = self._books.setdefault(node, Book())
        if snapshot is not None and book.term_of(snapshot.index) != snapshot.term:
            book.begin(snapshot.index, snapshot.term)

    def said(self, node: NodeId, ready: Ready, told: Audit) -> None:
        for record in ready.records:
            self._write(node, record, is_witness=node in told.members.witnesses)
        super().said(node, ready, told)

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        if isinstance(message, Voted) and message.is_granted and not message.is_trial:
            self._vote(node, to, message.term)

    def _vote(self, voter: NodeId, candidate: NodeId, term: int) -> None:
        """5.2: each server will vote for at most one candidate in a given term."""
        known = self.votes.setdefault((term, voter), candidate)
        if known != candidate:
            raise self.broken(f"member {voter} votes for {known} and for {candidate} in term {term}")

    def _write(self, node: NodeId, record: Record, *, is_witness: bool) -> None:
        """Log matching: same index and term, same entry and the same before it."""
        book = self._books.setdefault(node, Book())
        if record.kind <= ENTRY_KIND_MAX:
            before = book.term_of(record.index - 1)
            place = (record.index, record.term)
            known = self._entries.get(place)
            if known is None and not is_witness:
                self._entries[place] = (before, record.kind, record.data)
            elif known is not None:
                is_same = is_witness or known[1:] == (record.kind, record.data)
                if not is_same or (None not in {before, known[0]} and before != known[0]):
                    raise self.broken(
                        f"member {node} has {record} behind term {before}, another has {known} there"
                    )
        book.add(record)

    def look(self, node: NodeId, told: Audit) -> None:
        before = self._told.get(node)
        was_leader = before is not None and before.role == "leader" and before.term == told.term
        if before is not None and before.term == told.term and before.voted_for not in {0, told.voted_for}:
            raise self.broken(f"member {node} forgets its vote for {before.voted_for} in term {told.term}")
        super().look(node, told)
        if told.role == "leader" and not was_leader:
            self._vote(node, node, told.term)
            for index, term in self.decided.items():
                self._must_have(node, told.term, index, term)
        self._decide(node, told, 0 if before is None else before.committed)

    def _decide(self, node: NodeId, told: Audit, after: int) -> None:
        """A committed entry never changes, and every later leader has it."""
        book = self._books.setdefault(node, Book())
        for index in range(max(after, book.base) + 1, told.committed + 1):
            term = book.term_of(index)
            if term is None:
                raise self.broken(f"member {node} knows entry {index} as decided, and does not have it")
            known = self.decided.get(index)
            if known is None:
                self.decided[index] = term
                for other, leader in self._told.items():
                    if leader.role == "leader" and leader.term > told.term:
                        self._must_have(other, leader.term, index, term)
            elif known != term:
                raise self.broken(
                    f"entry {index} was decided in term {known}, member {node} knows it as of term {term}"
                )

    def _must_have(self, leader: NodeId, leads: int, index: int, term: int) -> None:
        """Leader completeness (5.4)."""
        book = self._books[leader]
        if term <= leads and index > book.base and book.term_of(index) != term:
            raise self.broken(
                f"member {leader} leads term {leads} without entry {index} of term {term}, which is decided"
            )


class Watched:
    """A strategy that is looked at; everything it is told and says passes here."""

    def __init__(self, strategy: Any, node: NodeId, laws: Laws) -> None:
        self._strategy, self._node, self._laws = strategy, node, laws

    def __getattr__(self, name: str) -> Any:
        return getattr(self._strategy, name)

    def read_index(self, id: int, now_ns: int) -> None:  # noqa: A002 - the protocol's
        self._laws.asks(self._node, id)
        self._strategy.read_index(id, now_ns)

    def ready(self, now_ns: int) -> Ready | None:
        ready: Ready | None = self._strategy.ready(now_ns)
        told = self._strategy.audit()
        if ready is not None:
            self._laws.said(self._node, ready, told)
        self._laws.look(self._node, told)
        return ready


def has_quorum(members: Members, holders: set[NodeId]) -> bool:
    """Whether so many are enough, whichever way members are changing."""
    return quorum.is_quorum(members, holders)
