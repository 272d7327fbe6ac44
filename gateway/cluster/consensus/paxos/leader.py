"""What only a leader does: phase 1 once for all slots, phase 2 for each, and keeping everybody up to date."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.paxos.messages import Accept, Accepted, Prepare, Promise, ReadAt, TakeOver
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.paxos.slots import ENDLESS, SlotMemberships, Slots, size_of
from gateway.cluster.consensus.reads import Reads
from gateway.cluster.consensus.strategy import (
    NOBODY,
    Kind,
    Members,
    NodeId,
    Read,
    Record,
    Transfer,
    WantsSnapshot,
)


class _Peer(msgspec.Struct):
    """What a leader knows of a member."""

    told: int = 0  # phase 1: it has said what it had accepted in slots up to here
    committed: int = 0  # it knows slots up to here as decided
    held: int = 0  # it has accepted everything up to here in this ballot, or knows it as decided …
    ahead: set[int] = msgspec.field(default_factory=set)  # … and these, behind a gap
    repaired: int = 0  # the last slot that was sent again; 0 once that is confirmed
    heard_ns: int | None = None
    round: int = 0
    wants_snapshot: bool = False

    def take(self, slots: tuple[int, ...], committed: int) -> None:
        """It says so itself. It knows less than before after a restart: what is decided is not on disk."""
        if committed < self.committed:
            self.held = committed
            self.ahead.clear()
        elif committed > self.held:
            self.held = committed
            self.ahead = {slot for slot in self.ahead if slot > committed}
        self.committed = committed
        self.ahead.update(slot for slot in slots if slot > self.held)
        while self.held + 1 in self.ahead:
            self.held += 1
            self.ahead.remove(self.held)


class Leader:
    """One ballot of one member, from its Prepare on."""

    def __init__(
        self,
        node: NodeId,
        ballot: int,
        *,
        slots: Slots,
        rosters: SlotMemberships,
        settings: Settings,
        agenda: Agenda[tuple[int, tuple[int, ...]]],
        now_ns: int,
        is_transfer: bool,
    ) -> None:
        self.ballot: Final = ballot
        self._node: Final = node
        self._slots: Final = slots
        self._rosters: Final = rosters
        self._settings: Final = settings
        self._agenda: Final = agenda
        self._is_transfer: Final = is_transfer
        self._followers: set[NodeId] = set()  # they have said everything that they had accepted
        self._found: dict[int, Record] = {}  # the highest proposal in each slot that somebody accepted before
        self._found_last = 0
        self._next = slots.committed + 1
        self._old = self._next  # what was proposed before it should be confirmed by now
        self._own_slot = 0  # behind everything that may have been decided before; 0 until it is proposed
        self._acks: dict[int, set[NodeId]] = {}
        self._fresh: list[Record] = []  # proposed and not sent yet
        self._waiting: deque[tuple[Kind, bytes, int]] = deque()  # (…, whose)
        self._undecided_bytes = 0  # of what waits or is proposed
        self._peers: dict[NodeId, _Peer] = {}
        self._round = 0
        self._reads: Final = Reads(settings.reads_max)
        self._transfer = NOBODY
        self._transfer_until_ns = 0
        self.beat_ns = now_ns
        self._quorum_ns = now_ns + settings.election_ns

    # Phase 1

    def promised(self, sender: NodeId, promise: Promise, now_ns: int) -> None:
        """Somebody follows this ballot, and says what he had accepted: all of it, or a first part."""
        peer = self._peer(sender)
        peer.heard_ns = now_ns
        if promise.first > self._untold(peer) or promise.upto <= peer.told:
            return  # a part before it is missing, or it comes again
        peer.take((), max(promise.committed, peer.committed))
        for record in promise.accepted:
            if record.index >= self._next:
                self._found_last = max(self._found_last, record.index)
                self._find(record)
        peer.told = promise.upto
        if peer.told == ENDLESS:
            self._followers.add(sender)
        else:
            self._prepare(sender, peer)

    def _find(self, record: Record) -> None:
        """P2c: of what was accepted in a slot, the value with the highest ballot goes on."""
        known = self._found.get(record.index)
        if known is None or known.term < record.term:
            self._found[record.index] = record

    def _untold(self, peer: _Peer) -> int:
        """The first slot that matters and of which a member has not said anything."""
        return max(peer.told, self._slots.committed) + 1

    def _prepare(self, node: NodeId, peer: _Peer) -> None:
        self._agenda.say(node, Prepare(self.ballot, self._untold(peer), self._is_transfer))

    def follows(self, node: NodeId) -> bool:
        """Whether phase 1 is over with a member."""
        return node in self._followers

    def may_propose(self, slot: int) -> bool:
        """Whether the members of that slot are known, and a majority of them has told what it accepted."""
        if slot > self._slots.committed + self._settings.window:
            return False
        told = [node for node, peer in self._peers.items() if peer.told >= slot]
        return quorum.is_quorum(self._rosters.at(slot), told)

    @property
    def is_elected(self) -> bool:
        """Whether phase 1 is over for the next slot."""
        return self._next > self._slots.committed + 1 or self.may_propose(self._next)

    # Phase 2

    def take(self, kind: Kind, data: bytes, id_: int) -> str:
        """A command or change for the next free slot; why not, where it is not taken."""
        if self._transfer:
            return f"member {self._transfer} is taking over"
        if self._undecided_bytes > (most := self._settings.undecided_bytes):
            return f"{self._undecided_bytes} bytes are undecided already, at most {most}"
        self._waiting.append((kind, data, id_))
        self._undecided_bytes += len(data)
        return ""

    def propose(self) -> None:
        """Fill slots in order: with what may have been chosen before, then with what is new."""
        while self.may_propose(self._next):
            slot = self._next
            kind, data = Kind.NOTHING, b""
            if (found := self._found.pop(slot, None)) is not None:
                kind, data = Kind(found.kind), found.data
                self._undecided_bytes += len(data)
            elif slot <= self._found_last:
                pass  # a gap: nothing can have been chosen there
            elif not self._own_slot:
                if quorum.is_quorum(self._rosters.at(slot), self._followers):
                    self._own_slot = slot
            elif self._waiting:
                kind, data, _ = self._waiting.popleft()
            elif slot > self._rosters.newest_from():  # else filled, so that new members hold soon
                return
            record = Record(kind, slot, self.ballot, data)
            self._slots.accept(record)
            self._agenda.records.append(record)
            self._fresh.append(record)
            self._acks[slot] = set()
            self._next = slot + 1

    def send_fresh(self) -> None:
        """What was proposed since the last time, to everybody."""
        if self._fresh:
            for node in self._everybody():
                self._send(node, self._fresh)
            self._fresh = []

    def _everybody(self) -> frozenset[NodeId]:
        """Those of now, and those to come."""
        now = quorum.everybody(self._rosters.at(self._slots.committed + 1))
        return (now | quorum.everybody(self._rosters.newest)) - {self._node}

    def _send(self, node: NodeId, entries: list[Record]) -> None:
        """In messages of a bounded size."""
        part: list[Record] = []
        size = 0
        for entry in entries:
            if part and size + size_of(entry) > self._settings.message_bytes:
                self._say(node, part)
                part, size = [], 0
            part.append(entry)
            size += size_of(entry)
        self._say(node, part)

    def _say(self, node: NodeId, entries: list[Record]) -> None:
        self._agenda.say(node, Accept(self.ballot, self._slots.committed, self._round, tuple(entries)))

    def durable(self, slots: tuple[int, ...]) -> None:
        """Our own acceptances of this ballot count from here on."""
        for slot in slots:
            if slot in self._acks:
                self._acks[slot].add(self._node)

    def accepted(self, sender: NodeId, answer: Accepted, now_ns: int) -> None:
        """Phase 2b."""
        peer = self._peer(sender)
        peer.heard_ns = now_ns
        peer.round = max(peer.round, answer.round)
        peer.take(answer.slots, answer.committed)
        for slot in answer.slots:
            if slot in self._acks:
                self._acks[slot].add(sender)
        if 0 < peer.repaired <= peer.held:
            self._repair(sender, peer)
        if sender == self._transfer:
            self._hand_over()

    def decide(self) -> Iterator[Record]:
        """Slots that are decided now, in order: nothing is decided behind a gap.

        Note that each is decided, and what it says of members, before the next is asked for.
        """
        slots = self._slots
        while (slot := slots.committed + 1) in self._acks:
            if not quorum.is_quorum(self._rosters.at(slot), self._acks[slot]):
                break
            del self._acks[slot]
            record = slots.get(slot)
            assert record is not None  # proposed here
            self._undecided_bytes -= len(record.data)
            yield record

    def _repair(self, node: NodeId, peer: _Peer) -> None:
        """Send again what should be confirmed by now, under this ballot.

        What is decided can have no other value; the next part goes out once this one is confirmed.
        """
        peer.repaired = 0
        if peer.held < self._slots.base:
            if not peer.wants_snapshot:
                peer.wants_snapshot = True
                self._agenda.events.append(WantsSnapshot(node, peer.held))
            return
        part: list[Record] = []
        size = 0
        for record in self._slots.since(peer.held + 1):
            if record.index >= self._old or size > self._settings.message_bytes:
                break
            if record.index not in peer.ahead:
                part.append(msgspec.structs.replace(record, term=self.ballot))
                size += size_of(record)
        if part:
            peer.repaired = part[-1].index
            self._say(node, part)

    def snapshot_sent(self, node: NodeId, *, is_taken: bool) -> None:  # noqa: ARG002 - looked at again either way
        """It has it, or not: what it says of itself shows that."""
        self._peer(node).wants_snapshot = False

    # Time

    def tick(self, now_ns: int) -> bool:
        """Heartbeats. False where this leader must step down: no majority heard it for too long."""
        if self._transfer and now_ns >= self._transfer_until_ns:
            self._transfer = NOBODY
        if now_ns >= self._quorum_ns:
            self._quorum_ns = now_ns + self._settings.election_ns
            since_ns = now_ns - self._settings.election_ns
            heard = {
                node
                for node, one in self._peers.items()
                if one.heard_ns is not None and one.heard_ns >= since_ns
            }
            if not quorum.is_quorum(self._rosters.at(self._slots.committed + 1), heard | {self._node}):
                return False
        if now_ns >= self.beat_ns:
            self._beat(now_ns)
        return True

    def deadline_ns(self) -> int:
        """Of the next heartbeat, or look at who is there."""
        return min(self.beat_ns, self._quorum_ns)

    def _beat(self, now_ns: int) -> None:
        """A heartbeat, and what may have been lost since the last one."""
        every_ns = self._settings.heartbeat_ns
        self.beat_ns = (now_ns // every_ns + 1) * every_ns
        if self._node not in self._followers:
            return  # not durable yet: after a restart this ballot could be used again
        for node in self._everybody():
            peer = self._peer(node)
            if node not in self._followers:
                self._prepare(node, peer)
            if self.is_elected and peer.held + 1 < self._old:
                self._repair(node, peer)
        self._old = self._next
        if self.is_elected:
            self._ask_round()

    def _ask_round(self) -> None:
        self._round += 1
        for node in self._everybody():
            self._say(node, [])
        self.count_rounds()

    # Reads

    def read(self, id_: int, by: NodeId) -> bool:
        """Answered once a majority has confirmed this ballot. False: too many wait."""
        return self._reads.take(id_, by)

    def ask_rounds(self) -> None:
        """One heartbeat for all reads that came since the last one."""
        if self._has_decided() and self._reads.begin(self._round + 1, self._slots.committed):
            self._ask_round()

    def _has_decided(self) -> bool:
        """Only then is everything known that was decided before."""
        return 0 < self._own_slot <= self._slots.committed

    def count_rounds(self) -> None:
        """Reads whose heartbeat a majority has answered."""
        confirmed = quorum.reached(self._rosters.at(self._slots.committed + 1), self._round_of)
        for asked in self._reads.confirmed(confirmed):
            if asked.by == self._node:
                self._agenda.reads.append(Read(asked.id, asked.index))
            else:
                self._agenda.say(asked.by, ReadAt(self.ballot, asked.id, asked.index))

    def _round_of(self, node: NodeId) -> int:
        return self._round if node == self._node else self._peer(node).round

    def unanswered(self) -> list[int]:
        """What was asked here and will not happen: reads, and commands that got no slot."""
        reads = self._reads.of(self._node)
        return [*reads, *(id_ for _, _, id_ in self._waiting if id_)]

    # Members and transfer

    def change(self, wanted: Members, data: bytes, id_: int) -> str:
        """New members, which hold a window later; why not, where that is so."""
        if wanted.witnesses:
            return "found witnesses, which this algorithm has not"
        if problem := quorum.problem_of(wanted):
            return problem
        if not self._has_decided():
            return "this leader has not decided anything yet, try again"
        undecided = [record.kind for record in self._slots.since(self._slots.committed + 1)]
        undecided += [kind for kind, _, _ in self._waiting]
        if Kind.MEMBERS in undecided or self._rosters.newest_from() > self._slots.committed:
            return "another change is under way"
        return self.take(Kind.MEMBERS, data, id_)

    def transfer(self, change: Transfer, now_ns: int) -> str:
        """Let another member take over; why not, where that is so."""
        if change.to == self._node:
            return f"member {change.to} leads already"
        if change.to not in self._rosters.at(self._slots.committed + 1).voters:
            return f"member {change.to} cannot lead: it is no voter"
        self._transfer = change.to
        self._transfer_until_ns = now_ns + self._settings.election_ns
        self._hand_over()
        return ""

    def _hand_over(self) -> None:
        """Once it has everything: nothing new is taken meanwhile."""
        if self._peer(self._transfer).held + 1 == self._next:
            self._agenda.say(self._transfer, TakeOver(self.ballot))

    def leave(self) -> None:
        """Whoever has most of it all goes on."""
        voters = self._rosters.at(self._slots.committed + 1).voters
        self._agenda.say(max(voters, key=lambda node: self._peer(node).held), TakeOver(self.ballot))

    @property
    def may_leave(self) -> bool:
        """Whether the members that hold now leave us out, and a majority of them knows that it decides."""
        slot = self._slots.committed + 1
        members = self._rosters.at(slot)
        if self._node in members.voters:
            return False
        known = self._rosters.start(slot) - 1
        return quorum.is_quorum(
            members, [node for node, one in self._peers.items() if one.committed >= known]
        )

    def _peer(self, node: NodeId) -> _Peer:
        return self._peers.setdefault(node, _Peer())
