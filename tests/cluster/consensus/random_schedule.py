"""Seeded random schedules of events for one consensus group.

Any message can arrive at any time, repeatedly and long after its term. A member can crash right after
sending, lose any suffix of its unsynced writes, and restart from a compacted log. Several members can
campaign at once. The invariants in `tests.cluster.consensus.laws` are checked throughout.

Finally the faults stop, and all members must converge.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import (
    Kind,
    Load,
    Members,
    NodeId,
    Ready,
    Record,
    Snapshot,
    Transfer,
    WantsSnapshot,
)
from tests.cluster.consensus.laws import Book, Laws, RaftLaws, Watched, has_quorum
from tests.cluster.consensus.laws_of_paxos import PaxosLaws
from tests.cluster.consensus.laws_of_zab import ZabLaws
from tests.cluster.consensus.questions import QUESTIONS, from_the_past, term_in
from tests.simulation.algorithms import paxos, zab

MS: Final = 1_000_000
REMEMBERED: Final = 600  # past messages kept for redelivery
UNDER_WAY_MAX: Final = 60  # beyond this, the oldest messages are dropped
CALM_ROUNDS: Final = 400


def raft(**settings: Any) -> Algorithm:
    fast = {"heartbeat_ns": 50 * MS, "election_ns": 300 * MS, "message_bytes": 300, "in_flight_max": 3,
            "memory_bytes": 1000}  # fmt: skip
    return RaftAlgorithm(Settings(**(fast | settings)))


ALGORITHMS: Final[dict[str, tuple[Callable[[], Algorithm], Callable[[str], Laws]]]] = {
    "raft": (raft, RaftLaws),
    "paxos": (paxos, PaxosLaws),
    "zab": (zab, ZabLaws),
}


class SimulatedMember:
    """A member with its own disk and clock."""

    def __init__(self, schedule: RandomSchedule, number: NodeId) -> None:
        self.schedule, self.number = schedule, number
        self.log: list[Record] = []
        self.snapshot: Snapshot | None = None
        self.strategy: Any = None
        self.waiting: deque[Ready] = deque()
        self.now_ns = schedule.chance.randrange(10**12)
        self.applied = 0

    def start(self) -> None:
        schedule = self.schedule
        fold = schedule.algorithm.fold(schedule.members)
        schedule.laws.forget(self.number)
        for record in self.log:
            fold.add(record)
            schedule.laws.found(self.number, record)
        if self.snapshot is not None:
            fold.settle(self.snapshot)
        self.applied = 0 if self.snapshot is None else self.snapshot.index
        schedule.laws.began(self.number, self.snapshot)
        seed = schedule.chance.getrandbits(60)
        strategy = schedule.algorithm.start(self.number, fold, seed=seed, now_ns=self.now_ns)
        self.strategy = Watched(strategy, self.number, schedule.laws)
        self.pump()

    def die(self) -> None:
        """Crash the member.

        A prefix of its unsynced writes may survive; the log ignores records after a gap.
        """
        while self.waiting and self.schedule.chance.random() < 0.4:
            self.write(self.waiting.popleft())
        self.waiting.clear()
        self.strategy = None

    def write(self, ready: Ready) -> None:
        self.snapshot = ready.snapshot or self.snapshot
        self.log += ready.records

    def persist(self) -> None:
        if self.waiting and self.strategy is not None:
            ready = self.waiting.popleft()
            self.write(ready)
            self.strategy.persisted(ready.id)
            for envelope in ready.send_durable:
                self.schedule.post(self.number, envelope.to, envelope.message)
            if ready.send_durable and self.schedule.chance.random() < self.schedule.dies_after_a_word:
                self.die()
                self.start()
            self.pump()

    def pump(self) -> None:
        while self.strategy is not None and (ready := self.strategy.ready(self.now_ns)) is not None:
            self.waiting.append(ready)
            for envelope in ready.send:
                self.schedule.post(self.number, envelope.to, envelope.message)
            if ready.snapshot is not None:
                self.applied = ready.snapshot.index
            for entry in ready.committed:
                if entry.index != self.applied + 1:
                    raise self.schedule.laws.broken(
                        f"member {self.number} applies {entry} after {self.applied}"
                    )
                self.applied = entry.index
            if ready.committed:
                self.strategy.applied(self.applied)
            for event in ready.events:
                if isinstance(event, WantsSnapshot):
                    self.schedule.wanted.append((self.number, event.to, event.after))
            for load in ready.loads:
                self.load(load)

    def book(self) -> Book:
        book = self.schedule.laws.new_book()
        for record in self.log:
            book.add(record)
        return book

    def load(self, load: Load) -> None:
        book = self.schedule.laws.new_book()
        for record in (*self.log, *(record for ready in self.waiting for record in ready.records)):
            book.add(record)
        entries: list[Record] = []
        for index in range(load.first, load.upto + 1):
            if index not in book.entries:
                break
            entries.append(book.entries[index])
        self.strategy.entries_loaded(load, entries, self.now_ns)

    def examine(self) -> None:
        """Probe a copy of the member restarted from its disk, to check that its promises
        survive a power cut.
        """
        schedule = self.schedule
        ghost = SimulatedMember(schedule, self.number)
        ghost.log, ghost.snapshot, ghost.now_ns = list(self.log), self.snapshot, self.now_ns
        before, posted, dies = schedule.laws, schedule.post, schedule.dies_after_a_word
        schedule.dies_after_a_word = 0
        laws = schedule.laws = before.fork()
        schedule.post = laws.sent
        try:
            ghost.start()
            others = [number for number in schedule.present if number != self.number]
            for sender, probe in QUESTIONS[schedule.name](
                ghost.strategy.audit(), others, schedule.newest_term()
            ):
                ghost.do(ghost.strategy.step, sender, probe, ghost.now_ns)
                while ghost.waiting:
                    ghost.persist()
        finally:
            schedule.laws, schedule.post = before, posted
            schedule.dies_after_a_word = dies

    def compact(self) -> None:
        """Take a snapshot and keep only the entries after it, plus the records that the strategy carries
        over.
        """
        if (
            self.strategy is None
            or self.waiting
            or self.applied <= (self.snapshot.index if self.snapshot else 0)
        ):
            return
        index = self.applied
        self.snapshot = snapshot = self.strategy.snapshot_at(index)
        self.strategy.compact(index)
        entries = self.book().entries
        base = Record(Kind.BASE, index, snapshot.term, encode_members(snapshot.members))
        self.log = [
            base,
            *self.strategy.carry(),
            *(entries[entry_index] for entry_index in sorted(entries) if entry_index > index),
        ]

    def do(self, call: Callable[..., None], *args: Any) -> None:
        if self.strategy is not None:
            call(*args)
            self.pump()


class RandomSchedule:
    """One random schedule. `run` raises `Broken` if an invariant is violated."""

    def __init__(self, seed: int, algorithm: str, *, members: int = 3) -> None:
        self.chance = random.Random(seed)
        make, laws = ALGORITHMS[algorithm]
        self.name = algorithm
        self.algorithm = make()
        self.laws = laws(f"schedule {seed} of {algorithm}")
        self.laws.on_decided = self._look_at_disks
        self.members = Members(tuple(range(1, members + 1)))
        self.under_way: list[tuple[NodeId, NodeId, Any]] = []
        self.past: deque[tuple[NodeId, NodeId, Any]] = deque(maxlen=REMEMBERED)
        self.wanted: deque[tuple[NodeId, NodeId, int]] = deque(maxlen=4)
        self.count = 0
        self.dies_after_a_word = 0.03
        self.present = {number: SimulatedMember(self, number) for number in self.members.voters}
        for member in self.present.values():
            member.start()

    def post(self, sender: NodeId, to: NodeId, message: Any) -> None:
        self.laws.sent(sender, to, message)
        message = self.algorithm.decode(self.algorithm.encode(message))
        self.past.append((sender, to, message))
        self.under_way.append((sender, to, message))
        if len(self.under_way) > UNDER_WAY_MAX:
            del self.under_way[0]

    def _look_at_disks(self, index: int, term: int | None, members: Members) -> None:
        holders = {
            number
            for number, member in self.present.items()
            if member.book().has(index, term) or (member.snapshot and member.snapshot.index >= index)
        }
        if not has_quorum(members, holders):
            raise self.laws.broken(f"entry {index} is decided, and durable only on {sorted(holders)}")

    # Events

    def someone(self) -> SimulatedMember:
        return self.chance.choice(list(self.present.values()))

    def deliver(self) -> None:
        """Deliver one message, usually the oldest, as a connection would."""
        if self.under_way:
            late = self.chance.random() < 0.2
            self.bring(*self.under_way.pop(self.chance.randrange(len(self.under_way)) if late else 0))

    def repeat(self) -> None:
        """Redeliver a random past message."""
        if self.past:
            self.bring(*self.chance.choice(self.past))

    def bring_back(self) -> None:
        """Redeliver a message from an earlier term between the current leader and one of its followers."""
        for sender, to, message in self.chance.sample(list(self.past), min(len(self.past), 30)):
            sender_strategy, recipient = (self.present[number].strategy for number in (sender, to))
            if sender_strategy is not None and recipient is not None:
                leaders = {sender_strategy.audit().leader, recipient.audit().leader}
                if leaders <= {sender, to} and 0 < term_in(message) < recipient.audit().term:
                    self.bring(sender, to, message)
                    return

    def bring_worse(self) -> None:
        """Deliver the worst-case variant of a recent message, backdated to an earlier term."""
        for sender, to, message in self.chance.sample(list(self.past), min(len(self.past), 10)):
            recipient = self.present[to].strategy
            now = 0 if recipient is None else recipient.audit().term
            if 1 < term_in(message) == now:
                earlier = [term for term in self.laws.leaders if term < now]
                if earlier:
                    last = max(
                        member.strategy.audit().last for member in self.present.values() if member.strategy
                    )
                    worst = from_the_past(message, self.chance.choice(earlier), last)
                    if worst is not None:
                        self.bring(sender, to, worst)
                        return

    def newest_term(self) -> int:
        """Return the highest term that any running member knows."""
        return max(
            (member.strategy.audit().term for member in self.present.values() if member.strategy), default=0
        )

    def examine(self) -> None:
        self.someone().examine()

    def bring(self, sender: NodeId, to: NodeId, message: Any) -> None:
        recipient = self.present[to]
        if recipient.strategy is not None:
            recipient.do(recipient.strategy.step, sender, message, recipient.now_ns)
            if self.chance.random() < 0.5:  # a fast disk
                recipient.persist()

    def persist(self) -> None:
        self.someone().persist()

    def pass_time(self) -> None:
        """Advance a clock: usually a leader's, for a heartbeat, and rarely that of a random member."""
        leads = [
            member
            for member in self.present.values()
            if member.strategy and member.strategy.audit().role == "leader"
        ]
        if leads and self.chance.random() < 0.95:
            self.let_time_pass(self.chance.choice(leads))
        else:
            self.let_time_pass(self.someone())

    def let_time_pass(self, member: SimulatedMember) -> None:
        if member.strategy is not None:
            member.now_ns = max(member.now_ns, member.strategy.deadline_ns() or 0)
            member.do(member.strategy.tick, member.now_ns)

    def rival(self) -> None:
        """Let the election timeouts of two members expire at the same time."""
        for member in self.present.values():
            member.now_ns += 700 * MS
        for member in self.chance.sample(list(self.present.values()), 2):
            self.let_time_pass(member)
            member.persist()

    def propose(self, data: bytes = b"") -> None:
        for member in self.present.values():
            if member.strategy is not None and member.strategy.audit().role == "leader":
                self.count += 1
                text = data or b"%d" % self.count * self.chance.randrange(1, 30)
                member.do(member.strategy.propose, text, self.count, member.now_ns)

    def read(self) -> None:
        member = self.someone()
        if member.strategy is not None:
            self.count += 1
            member.do(member.strategy.read_index, self.count, member.now_ns)

    def die(self) -> None:
        """Crash a random member, and usually restart it immediately."""
        member = self.someone()
        member.die()
        if self.chance.random() < 0.8:
            member.start()

    def come_back(self) -> None:
        for member in self.present.values():
            if member.strategy is None:
                member.start()

    def lose(self) -> None:
        if self.under_way:
            del self.under_way[self.chance.randrange(len(self.under_way))]

    def compact(self) -> None:
        """Compact a random member's log, and check that its promises survive."""
        member = self.someone()
        member.compact()
        member.examine()

    def hand_over(self) -> None:
        member = self.someone()
        if member.strategy is not None:
            to = self.chance.choice(self.members.voters)
            member.do(member.strategy.reconfigure, Transfer(to), 0, member.now_ns)

    def bring_snapshot(self) -> None:
        if not self.wanted:
            return
        sender, to, after = self.wanted.popleft()
        source, recipient = self.present[sender], self.present[to]
        if source.strategy is None:
            return
        if source.snapshot is None or source.snapshot.index <= after:
            source.persist()
            source.compact()
        if source.snapshot is None or source.snapshot.index <= after:
            source.do(lambda: source.strategy.snapshot_sent(to, is_taken=False))
            return
        is_taken = recipient.strategy is not None
        if is_taken:
            term = source.strategy.audit().term
            recipient.do(
                recipient.strategy.snapshot_received, sender, source.snapshot, term, recipient.now_ns
            )
        source.do(lambda: source.strategy.snapshot_sent(to, is_taken=is_taken))

    def run(self, steps: int) -> None:
        """Run `steps` events in phases, each with its own random mix of faults."""
        for _ in range(0, steps, PHASE_STEPS):
            often = [count * self.chance.choice(HOW_OFTEN) for count in FAULTS.values()]
            kinds = [*USUAL, *FAULTS]
            for happening in self.chance.choices(kinds, [*USUAL.values(), *often], k=PHASE_STEPS):
                happening(self)
        self.calm()

    def calm(self) -> None:
        """Stop all faults and check that the members converge."""
        self.dies_after_a_word = 0
        self.come_back()
        for number in range(CALM_ROUNDS):
            for member in self.present.values():
                while member.waiting:
                    member.persist()
            self.bring_snapshot()
            for _ in range(len(self.under_way)):
                if self.under_way:
                    self.bring(*self.under_way.pop(0))
            for member in self.present.values():
                member.now_ns += 25 * MS
                deadline_ns = member.strategy.deadline_ns()
                if deadline_ns is not None and deadline_ns <= member.now_ns:
                    member.do(member.strategy.tick, member.now_ns)
            if number == CALM_ROUNDS // 4:
                self.propose(b"the last")
            elif number > CALM_ROUNDS // 3 and self.is_agreed():
                if not any(data == b"the last" for _, data in self.laws.applied.values()):
                    raise self.laws.broken("after all faults a command is not carried out")
                return
        audits = [member.strategy.audit() for member in self.present.values()]
        raise self.laws.broken(f"after all faults they do not agree: {audits}")

    def is_agreed(self) -> bool:
        """Return whether there is a leader and all members have applied all entries."""
        audits = [member.strategy.audit() for member in self.present.values()]
        are_equal = len({(audit.committed, audit.applied, audit.last) for audit in audits}) == 1
        return (
            are_equal
            and audits[0].applied == audits[0].last
            and any(audit.role == "leader" for audit in audits)
        )


USUAL: Final[dict[Callable[[RandomSchedule], None], int]] = {
    RandomSchedule.deliver: 80,
    RandomSchedule.persist: 30,
    RandomSchedule.propose: 6,
    RandomSchedule.pass_time: 6,
    RandomSchedule.come_back: 3,
    RandomSchedule.bring_snapshot: 4,
    RandomSchedule.read: 1,
}
FAULTS: Final[dict[Callable[[RandomSchedule], None], int]] = {
    RandomSchedule.repeat: 4,
    RandomSchedule.bring_back: 6,
    RandomSchedule.bring_worse: 6,
    RandomSchedule.examine: 2,
    RandomSchedule.rival: 2,
    RandomSchedule.die: 2,
    RandomSchedule.lose: 2,
    RandomSchedule.compact: 2,
    RandomSchedule.hand_over: 1,
}
HOW_OFTEN: Final = (0, 0, 0.5, 1, 4)
PHASE_STEPS: Final = 80
