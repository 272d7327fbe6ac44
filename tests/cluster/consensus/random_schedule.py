"""Seeded random schedules of events for one consensus group.

Any message can arrive at any time, repeatedly and long after its term. A member can crash right after
sending, lose any suffix of its unsynced writes, and restart from a compacted log. Several members can
campaign at once. The invariants in `tests.cluster.consensus.invariants` are checked throughout.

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
from tests.cluster.consensus.invariants import (
    CheckedStrategy,
    Invariants,
    LogModel,
    RaftInvariants,
    has_quorum,
)
from tests.cluster.consensus.paxos_invariants import PaxosInvariants
from tests.cluster.consensus.probes import PROBES, stale_variant, term_in
from tests.cluster.consensus.zab_invariants import ZabInvariants
from tests.simulation.algorithms import paxos, zab

MS: Final = 1_000_000
REMEMBERED: Final = 600  # past messages kept for redelivery
IN_FLIGHT_MAX: Final = 60  # beyond this, the oldest messages are dropped
RECOVERY_ROUNDS: Final = 400


def raft(**settings: Any) -> Algorithm:
    fast = {"heartbeat_ns": 50 * MS, "election_ns": 300 * MS, "message_bytes": 300, "in_flight_max": 3,
            "memory_bytes": 1000}  # fmt: skip
    return RaftAlgorithm(Settings(**(fast | settings)))


ALGORITHMS: Final[dict[str, tuple[Callable[[], Algorithm], Callable[[str], Invariants]]]] = {
    "raft": (raft, RaftInvariants),
    "paxos": (paxos, PaxosInvariants),
    "zab": (zab, ZabInvariants),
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
        schedule.laws.on_replay_start(self.number)
        for record in self.log:
            fold.add(record)
            schedule.laws.on_record_replayed(self.number, record)
        if self.snapshot is not None:
            fold.apply_snapshot(self.snapshot)
        self.applied = 0 if self.snapshot is None else self.snapshot.index
        schedule.laws.on_started(self.number, self.snapshot)
        seed = schedule.chance.getrandbits(60)
        strategy = schedule.algorithm.start(self.number, fold, seed=seed, now_ns=self.now_ns)
        self.strategy = CheckedStrategy(strategy, self.number, schedule.laws)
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
            self.strategy.on_persisted(ready.id)
            for envelope in ready.send_durable:
                self.schedule.post(self.number, envelope.to, envelope.message)
            if ready.send_durable and self.schedule.chance.random() < self.schedule.crash_after_send_chance:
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
                    raise self.schedule.laws.violation(
                        f"member {self.number} applies {entry} after {self.applied}"
                    )
                self.applied = entry.index
            if ready.committed:
                self.strategy.on_applied(self.applied)
            for event in ready.events:
                if isinstance(event, WantsSnapshot):
                    self.schedule.wanted.append((self.number, event.to, event.after))
            for load in ready.loads:
                self.load(load)

    def book(self) -> LogModel:
        book = self.schedule.laws.new_log_model()
        for record in self.log:
            book.add(record)
        return book

    def load(self, load: Load) -> None:
        book = self.schedule.laws.new_log_model()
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
        before, posted, dies = schedule.laws, schedule.post, schedule.crash_after_send_chance
        schedule.crash_after_send_chance = 0
        laws = schedule.laws = before.fork()
        schedule.post = laws.sent
        try:
            ghost.start()
            others = [number for number in schedule.present if number != self.number]
            for sender, probe in PROBES[schedule.name](
                ghost.strategy.audit(), others, schedule.newest_term()
            ):
                ghost.do(ghost.strategy.step, sender, probe, ghost.now_ns)
                while ghost.waiting:
                    ghost.persist()
        finally:
            schedule.laws, schedule.post = before, posted
            schedule.crash_after_send_chance = dies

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
    """One random schedule. `run` raises `InvariantViolationError` if an invariant is violated."""

    def __init__(self, seed: int, algorithm: str, *, members: int = 3) -> None:
        self.chance = random.Random(seed)
        make, laws = ALGORITHMS[algorithm]
        self.name = algorithm
        self.algorithm = make()
        self.laws = laws(f"schedule {seed} of {algorithm}")
        self.laws.on_decided = self._check_durable_quorum
        self.members = Members(tuple(range(1, members + 1)))
        self.in_flight: list[tuple[NodeId, NodeId, Any]] = []
        self.past: deque[tuple[NodeId, NodeId, Any]] = deque(maxlen=REMEMBERED)
        self.wanted: deque[tuple[NodeId, NodeId, int]] = deque(maxlen=4)
        self.count = 0
        self.crash_after_send_chance = 0.03
        self.present = {number: SimulatedMember(self, number) for number in self.members.voters}
        for member in self.present.values():
            member.start()

    def post(self, sender: NodeId, to: NodeId, message: Any) -> None:
        self.laws.sent(sender, to, message)
        message = self.algorithm.decode(self.algorithm.encode(message))
        self.past.append((sender, to, message))
        self.in_flight.append((sender, to, message))
        if len(self.in_flight) > IN_FLIGHT_MAX:
            del self.in_flight[0]

    def _check_durable_quorum(self, index: int, term: int | None, members: Members) -> None:
        holders = {
            number
            for number, member in self.present.items()
            if member.book().has(index, term) or (member.snapshot and member.snapshot.index >= index)
        }
        if not has_quorum(members, holders):
            raise self.laws.violation(f"entry {index} is decided, and durable only on {sorted(holders)}")

    # Events

    def random_member(self) -> SimulatedMember:
        return self.chance.choice(list(self.present.values()))

    def deliver(self) -> None:
        """Deliver one message, usually the oldest, as a connection would."""
        if self.in_flight:
            late = self.chance.random() < 0.2
            self.deliver_message(
                *self.in_flight.pop(self.chance.randrange(len(self.in_flight)) if late else 0)
            )

    def repeat(self) -> None:
        """Redeliver a random past message."""
        if self.past:
            self.deliver_message(*self.chance.choice(self.past))

    def redeliver_stale(self) -> None:
        """Redeliver a message from an earlier term between the current leader and one of its followers."""
        for sender, to, message in self.chance.sample(list(self.past), min(len(self.past), 30)):
            sender_strategy, recipient = (self.present[number].strategy for number in (sender, to))
            if sender_strategy is not None and recipient is not None:
                leaders = {sender_strategy.audit().leader, recipient.audit().leader}
                if leaders <= {sender, to} and 0 < term_in(message) < recipient.audit().term:
                    self.deliver_message(sender, to, message)
                    return

    def deliver_worst_stale(self) -> None:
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
                    worst = stale_variant(message, self.chance.choice(earlier), last)
                    if worst is not None:
                        self.deliver_message(sender, to, worst)
                        return

    def newest_term(self) -> int:
        """Return the highest term that any running member knows."""
        return max(
            (member.strategy.audit().term for member in self.present.values() if member.strategy), default=0
        )

    def examine(self) -> None:
        self.random_member().examine()

    def deliver_message(self, sender: NodeId, to: NodeId, message: Any) -> None:
        recipient = self.present[to]
        if recipient.strategy is not None:
            recipient.do(recipient.strategy.step, sender, message, recipient.now_ns)
            if self.chance.random() < 0.5:  # a fast disk
                recipient.persist()

    def persist(self) -> None:
        self.random_member().persist()

    def pass_time(self) -> None:
        """Advance a clock: usually a leader's, for a heartbeat, and rarely that of a random member."""
        leads = [
            member
            for member in self.present.values()
            if member.strategy and member.strategy.audit().role == "leader"
        ]
        if leads and self.chance.random() < 0.95:
            self.advance_time(self.chance.choice(leads))
        else:
            self.advance_time(self.random_member())

    def advance_time(self, member: SimulatedMember) -> None:
        if member.strategy is not None:
            member.now_ns = max(member.now_ns, member.strategy.deadline_ns() or 0)
            member.do(member.strategy.tick, member.now_ns)

    def rival(self) -> None:
        """Let the election timeouts of two members expire at the same time."""
        for member in self.present.values():
            member.now_ns += 700 * MS
        for member in self.chance.sample(list(self.present.values()), 2):
            self.advance_time(member)
            member.persist()

    def propose(self, data: bytes = b"") -> None:
        for member in self.present.values():
            if member.strategy is not None and member.strategy.audit().role == "leader":
                self.count += 1
                text = data or b"%d" % self.count * self.chance.randrange(1, 30)
                member.do(member.strategy.propose, text, self.count, member.now_ns)

    def read(self) -> None:
        member = self.random_member()
        if member.strategy is not None:
            self.count += 1
            member.do(member.strategy.read_index, self.count, member.now_ns)

    def die(self) -> None:
        """Crash a random member, and usually restart it immediately."""
        member = self.random_member()
        member.die()
        if self.chance.random() < 0.8:
            member.start()

    def restart_crashed(self) -> None:
        for member in self.present.values():
            if member.strategy is None:
                member.start()

    def lose(self) -> None:
        if self.in_flight:
            del self.in_flight[self.chance.randrange(len(self.in_flight))]

    def compact(self) -> None:
        """Compact a random member's log, and check that its promises survive."""
        member = self.random_member()
        member.compact()
        member.examine()

    def hand_over(self) -> None:
        member = self.random_member()
        if member.strategy is not None:
            to = self.chance.choice(self.members.voters)
            member.do(member.strategy.reconfigure, Transfer(to), 0, member.now_ns)

    def deliver_snapshot(self) -> None:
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
            often = [count * self.chance.choice(FAULT_WEIGHTS) for count in FAULTS.values()]
            kinds = [*USUAL, *FAULTS]
            for happening in self.chance.choices(kinds, [*USUAL.values(), *often], k=PHASE_STEPS):
                happening(self)
        self.check_recovery()

    def check_recovery(self) -> None:
        """Stop all faults and check that the members converge."""
        self.crash_after_send_chance = 0
        self.restart_crashed()
        for number in range(RECOVERY_ROUNDS):
            for member in self.present.values():
                while member.waiting:
                    member.persist()
            self.deliver_snapshot()
            for _ in range(len(self.in_flight)):
                if self.in_flight:
                    self.deliver_message(*self.in_flight.pop(0))
            for member in self.present.values():
                member.now_ns += 25 * MS
                deadline_ns = member.strategy.deadline_ns()
                if deadline_ns is not None and deadline_ns <= member.now_ns:
                    member.do(member.strategy.tick, member.now_ns)
            if number == RECOVERY_ROUNDS // 4:
                self.propose(b"the last")
            elif number > RECOVERY_ROUNDS // 3 and self.is_agreed():
                if not any(data == b"the last" for _, data in self.laws.applied.values()):
                    raise self.laws.violation("after all faults a command is not carried out")
                return
        audits = [member.strategy.audit() for member in self.present.values()]
        raise self.laws.violation(f"after all faults they do not agree: {audits}")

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
    RandomSchedule.restart_crashed: 3,
    RandomSchedule.deliver_snapshot: 4,
    RandomSchedule.read: 1,
}
FAULTS: Final[dict[Callable[[RandomSchedule], None], int]] = {
    RandomSchedule.repeat: 4,
    RandomSchedule.redeliver_stale: 6,
    RandomSchedule.deliver_worst_stale: 6,
    RandomSchedule.examine: 2,
    RandomSchedule.rival: 2,
    RandomSchedule.die: 2,
    RandomSchedule.lose: 2,
    RandomSchedule.compact: 2,
    RandomSchedule.hand_over: 1,
}
FAULT_WEIGHTS: Final = (0, 0, 0.5, 1, 4)
PHASE_STEPS: Final = 80
