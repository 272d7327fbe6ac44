"""Members of one group in a random schedule: whatever may happen next does, in an order that a seed decides.

Any message arrives at any time, again and long after its term. A member dies right after a word, loses any
end of what it had not written, and comes back from what its disk has, older parts of the log deleted. Several
want to lead at once. The laws (`tests.cluster.consensus.laws`) look at all that is said and done.
In the end all
faults end, and everybody must have the same.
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
REMEMBERED: Final = 600  # messages that may come again
UNDER_WAY_MAX: Final = 60  # the oldest get lost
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
    """One member, its disk and its clock."""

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
        """Of what was not synced a beginning may be there; the log passes over what stands behind a hole."""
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
        found: list[Record] = []
        for index in range(load.first, load.upto + 1):
            if index not in book.entries:
                break
            found.append(book.entries[index])
        self.strategy.entries_loaded(load, found, self.now_ns)

    def examine(self) -> None:
        """Ask who would start from this disk after a power cut: what it was heard to say must hold."""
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
            for sender, question in QUESTIONS[schedule.name](
                ghost.strategy.audit(), others, schedule.newest_term()
            ):
                ghost.do(ghost.strategy.step, sender, question, ghost.now_ns)
                while ghost.waiting:
                    ghost.persist()
        finally:
            schedule.laws, schedule.post = before, posted
            schedule.dies_after_a_word = dies

    def compact(self) -> None:
        """Keep the state and what follows it; of the segments before, only what is carried on stays."""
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
        self.log = [base, *self.strategy.carry(), *(entries[one] for one in sorted(entries) if one > index)]

    def do(self, call: Callable[..., None], *args: Any) -> None:
        if self.strategy is not None:
            call(*args)
            self.pump()


class RandomSchedule:
    """`run` it; whatever must never be raises `Broken`."""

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

    # What may happen

    def someone(self) -> SimulatedMember:
        return self.chance.choice(list(self.present.values()))

    def deliver(self) -> None:
        """Mostly in order, as on a connection."""
        if self.under_way:
            late = self.chance.random() < 0.2
            self.bring(*self.under_way.pop(self.chance.randrange(len(self.under_way)) if late else 0))

    def repeat(self) -> None:
        """Something of any time, again."""
        if self.past:
            self.bring(*self.chance.choice(self.past))

    def bring_back(self) -> None:
        """A word from an earlier time between two that have a leader and his follower now."""
        for sender, to, message in self.chance.sample(list(self.past), min(len(self.past), 30)):
            here, there = (self.present[one].strategy for one in (sender, to))
            if here is not None and there is not None:
                leaders = {here.audit().leader, there.audit().leader}
                if leaders <= {sender, to} and 0 < term_in(message) < there.audit().term:
                    self.bring(sender, to, message)
                    return

    def bring_worse(self) -> None:
        """The same, as bad as it may have been."""
        for sender, to, message in self.chance.sample(list(self.past), min(len(self.past), 10)):
            there = self.present[to].strategy
            now = 0 if there is None else there.audit().term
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
        """That anybody has heard of."""
        return max((one.strategy.audit().term for one in self.present.values() if one.strategy), default=0)

    def examine(self) -> None:
        self.someone().examine()

    def bring(self, sender: NodeId, to: NodeId, message: Any) -> None:
        there = self.present[to]
        if there.strategy is not None:
            there.do(there.strategy.step, sender, message, there.now_ns)
            if self.chance.random() < 0.5:  # a quick disk
                there.persist()

    def persist(self) -> None:
        self.someone().persist()

    def pass_time(self) -> None:
        """A leader says that he lives; hardly ever somebody else becomes impatient."""
        leads = [
            one for one in self.present.values() if one.strategy and one.strategy.audit().role == "leader"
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
        """Nobody heard a leader for long, and two lose patience at once."""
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
        """And come back at once, or later."""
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
        """The segments before are deleted: what was promised must stand in those that stay."""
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
        here, there = self.present[sender], self.present[to]
        if here.strategy is None:
            return
        if here.snapshot is None or here.snapshot.index <= after:
            here.persist()
            here.compact()
        if here.snapshot is None or here.snapshot.index <= after:
            here.do(lambda: here.strategy.snapshot_sent(to, is_taken=False))
            return
        is_taken = there.strategy is not None
        if is_taken:
            term = here.strategy.audit().term
            there.do(there.strategy.snapshot_received, sender, here.snapshot, term, there.now_ns)
        here.do(lambda: here.strategy.snapshot_sent(to, is_taken=is_taken))

    def run(self, steps: int) -> None:
        """In phases: for a while some things happen often, and others never."""
        for _ in range(0, steps, PHASE_STEPS):
            often = [count * self.chance.choice(HOW_OFTEN) for count in FAULTS.values()]
            kinds = [*USUAL, *FAULTS]
            for happening in self.chance.choices(kinds, [*USUAL.values(), *often], k=PHASE_STEPS):
                happening(self)
        self.calm()

    def calm(self) -> None:
        """Nothing fails any more: they must come to the same, whatever the schedule left."""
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
        told = [member.strategy.audit() for member in self.present.values()]
        raise self.laws.broken(f"after all faults they do not agree: {told}")

    def is_agreed(self) -> bool:
        """Whether somebody leads, and everybody has applied all there is."""
        told = [member.strategy.audit() for member in self.present.values()]
        are_equal = len({(one.committed, one.applied, one.last) for one in told}) == 1
        return are_equal and told[0].applied == told[0].last and any(one.role == "leader" for one in told)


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
