"""Scripted, step-by-step consensus scenarios with human-readable transcripts.

Each line of a script is a command, followed by its indented output. Messages stay in flight until the script
delivers them, writes are instant unless it holds them, and time passes only on command.

`python -m tests.cluster.consensus.stage FILE…` regenerates the output in the given files.
"""

from __future__ import annotations

import sys
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.raft.messages import Appended
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import (
    Event,
    Kind,
    LeaderChanged,
    Load,
    Members,
    NodeId,
    Ready,
    Record,
    RequestRejected,
    Snapshot,
    Transfer,
    WantsSnapshot,
)
from tests.cluster.consensus.dialects import PAXOS, RAFT, ZAB, Dialect
from tests.cluster.consensus.invariants import (
    CheckedStrategy,
    Invariants,
    LogModel,
    RaftInvariants,
    has_quorum,
)

MS = 1_000_000
ELECTION_NS = 300 * MS


class Actor:
    """A member with its durable state and its pending writes."""

    def __init__(self, stage: Stage, number: NodeId) -> None:
        self.stage, self.number = stage, number
        self.log: list[Record] = []
        self.snapshot: Snapshot | None = None
        self.strategy: Any = None
        self.waiting: deque[Ready] = deque()
        self.is_held = False
        self.has_lost = False

    def start(self) -> None:
        """Start the member from its stored log and snapshot."""
        stage = self.stage
        fold = stage.algorithm.fold(stage.members)
        stage.laws.on_replay_start(self.number)
        for record in self.log:
            fold.add(record)
            stage.laws.on_record_replayed(self.number, record)
        if self.snapshot is not None:
            fold.apply_snapshot(self.snapshot)
        stage.laws.on_started(self.number, self.snapshot)
        strategy = stage.algorithm.start(self.number, fold, seed=self.number, now_ns=stage.now_ns)
        self.strategy = CheckedStrategy(strategy, self.number, stage.laws)

    def stop(self) -> None:
        """Cut the power, losing all pending writes."""
        self.strategy = None
        self.waiting.clear()
        self.is_held = False

    def pump(self) -> Iterator[str]:
        """Process the member's pending output and yield transcript lines."""
        while self.strategy is not None and (ready := self.strategy.ready(self.stage.now_ns)) is not None:
            yield from map(self._format_record, ready.records)
            self.waiting.append(ready)
            for envelope in ready.send:
                self.stage.post(self.number, envelope.to, envelope.message)
            for entry in ready.committed:
                yield f"{self.number} applies {self.stage.dialect.entry(entry)}"
            if ready.committed:
                self.strategy.on_applied(ready.committed[-1].index)
            for read in ready.reads:
                yield f"{self.number} reads #{read.id} at {read.index}"
            yield from filter(None, map(self._format_event, ready.events))
            for load in ready.loads:
                self._load(load)
            if not self.is_held:
                self.persist(1)

    def persist(self, count: int) -> None:
        """Make the oldest `count` pending writes durable."""
        for _ in range(min(count, len(self.waiting))):
            ready = self.waiting.popleft()
            self.snapshot = ready.snapshot or self.snapshot
            self.log += ready.records
            self.strategy.on_persisted(ready.id)
            for envelope in ready.send_durable:
                self.stage.post(self.number, envelope.to, envelope.message)

    def book(self) -> LogModel:
        """Return the log as it would be read after a power cut."""
        book = self.stage.laws.new_log_model()
        for record in self.log:
            book.add(record)
        return book

    def _load(self, load: Load) -> None:
        entries = self.book().entries
        loaded = [entries[index] for index in range(load.first, load.upto + 1) if index in entries]
        self.strategy.entries_loaded(load, loaded, self.stage.now_ns)

    def _format_record(self, record: Record) -> str:
        if record.kind == Kind.STATE:
            return f"{self.number} writes {self.stage.dialect.state(record)}"
        if record.kind == Kind.TRUNCATE:
            return f"{self.number} voids entries from {record.index} on"
        if record.kind == Kind.BASE:
            return f"{self.number} begins behind {record.index}/{record.term}"
        return f"{self.number} writes {self.stage.dialect.entry(record)}"

    def _format_event(self, event: Event) -> str:
        if isinstance(event, RequestRejected):
            return f"{self.number} refuses #{event.id}: {event.reason}"
        if isinstance(event, LeaderChanged):
            term = self.stage.dialect.term(event.term)
            if event.leader == self.number:
                return f"{self.number} leads term {term}"
            return f"{self.number} follows {event.leader} in term {term}" if event.leader else ""
        if isinstance(event, WantsSnapshot):
            return f"{self.number} wants a snapshot for {event.to}, which has {event.after}"
        return f"{self.number} {type(event).__name__.lower()}"


class Stage:
    """A scripted consensus group. Each command returns its transcript lines, one per event."""

    def __init__(self, name: str) -> None:
        self.now_ns = 0
        self.name = name
        self.dialect = RAFT
        self.laws: Invariants = RaftInvariants(name)
        self.laws.on_decided = self._check_durable_quorum
        self.actors: dict[NodeId, Actor] = {}
        self.in_flight: list[tuple[NodeId, NodeId, Any]] = []
        self.delayed: list[tuple[NodeId, NodeId, Any]] = []
        self.members = Members(())
        self.algorithm: Algorithm = RaftAlgorithm(Settings())

    # Members

    def start_with(self, dialect: Dialect, *voters: NodeId, **settings: Any) -> Iterator[str]:
        """Start the initial members with an algorithm other than Raft."""
        self.dialect = dialect
        self.laws = dialect.laws(self.name, **settings)
        self.laws.on_decided = self._check_durable_quorum
        self.algorithm = dialect.algorithm(**settings)
        self.members = Members(voters)
        for number in voters:
            yield from self.start(number)

    def start_members(
        self, *voters: NodeId, witnesses: tuple[NodeId, ...] = (), **settings: Any
    ) -> Iterator[str]:
        """Start the initial members with Raft."""
        every = {"heartbeat_ns": 50 * MS, "election_ns": ELECTION_NS}
        self.algorithm = RaftAlgorithm(Settings(**(every | settings)))
        self.members = Members(voters, witnesses=witnesses)
        for number in voters:
            yield from self.start(number)

    def start(self, number: NodeId) -> Iterator[str]:
        actor = self.actors.setdefault(number, Actor(self, number))
        actor.start()
        return actor.pump()

    def crash(self, *numbers: NodeId) -> Iterator[str]:
        for number in numbers:
            self.actors[number].stop()
        return iter(())

    def lose(self, number: NodeId) -> Iterator[str]:
        """Corrupt a member's log, leaving only its promise readable, and restart it."""
        actor = self.actors[number]
        actor.stop()
        promise = next((record for record in reversed(actor.log) if record.kind == Kind.STATE), None)
        quarantined = self.algorithm.quarantine(promise)
        if quarantined is None:
            return iter([f"{number} cannot take part any more"])
        actor.log, actor.snapshot, actor.has_lost = [quarantined], None, True
        return self.start(number)

    # Time

    def campaign(self, number: NodeId) -> Iterator[str]:
        """Advance the clock past the election timeout and let this member time out first."""
        self.now_ns += 2 * ELECTION_NS
        return self.tick(number)

    def expire_election_timeout(self, number: NodeId) -> Iterator[str]:
        """Tick a member at the earliest time at which its randomised election timeout can expire."""
        actor = self.actors[number]
        actor.strategy.tick(self.now_ns + ELECTION_NS)
        return actor.pump()

    def elect(self, number: NodeId, *voters: NodeId) -> Iterator[str]:
        """Let a member campaign with only `voters` responding, and report the outcome.

        The messages that it then sends as leader stay in flight.
        """
        actor = self.actors[number]
        for _ in range(3):  # with a stale term, it first has to learn the current one
            lines = [*self.campaign(number)]
            while actor.strategy.audit().role != "leader":
                election_messages = [
                    delivery for delivery in self.in_flight if self._is_of_election(delivery, number, voters)
                ]
                if not election_messages:
                    break
                self.in_flight.remove(election_messages[0])
                lines += self._deliver_message(*election_messages[0])
            if actor.strategy.audit().role == "leader":
                return iter([line for line in lines if " leads " in line])
        return iter([f"{number} is not elected"])

    def _is_of_election(
        self, delivery: tuple[NodeId, NodeId, Any], number: NodeId, voters: Iterable[NodeId]
    ) -> bool:
        sender, to, message = delivery
        is_between = (sender == number and to in voters) or (to == number and sender in voters)
        return is_between and isinstance(message, self.dialect.election)

    def reign(self, number: NodeId, milliseconds: int, *subjects: NodeId) -> Iterator[str]:
        """Exchange heartbeats between a leader and `subjects` only, for the given time."""
        until_ns = self.now_ns + milliseconds * MS
        while self.now_ns < until_ns:
            for _ in (*self.send_heartbeat(number), *self.deliver_all(number, *subjects)):
                pass
        return iter(())

    def pass_time(self, milliseconds: int, *among: NodeId) -> Iterator[str]:
        """Advance the clock, firing timers and delivering messages among the given members.

        Only elections, applied entries and snapshot requests are reported.
        """
        participants = among or tuple(self.actors)
        until_ns = self.now_ns + milliseconds * MS
        while True:
            alive = [
                self.actors[number] for number in participants if self.actors[number].strategy is not None
            ]
            due_ns = min(actor.strategy.deadline_ns() for actor in alive)
            if due_ns > until_ns:
                self.now_ns = until_ns
                return
            self.now_ns = max(self.now_ns, due_ns)
            for actor in alive:
                if actor.strategy.deadline_ns() <= self.now_ns:
                    actor.strategy.tick(self.now_ns)
                lines = [*actor.pump(), *self.deliver_all(*participants)]
                yield from (
                    line
                    for line in lines
                    if any(marker in line for marker in (" leads ", " applies ", " wants "))
                )

    def wait(self, milliseconds: int) -> Iterator[str]:
        self.now_ns += milliseconds * MS
        return iter(())

    def tick(self, number: NodeId) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.tick(self.now_ns)
        return actor.pump()

    def send_heartbeat(self, number: NodeId) -> Iterator[str]:
        """Let a leader send its next heartbeat."""
        self.now_ns = max(self.now_ns, self.actors[number].strategy.deadline_ns())
        return self.tick(number)

    # Requests

    def propose(self, number: NodeId, text: str) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.propose(text.encode(), 0, self.now_ns)
        return actor.pump()

    def read(self, number: NodeId, read_id: int) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.read_index(read_id, self.now_ns)
        return actor.pump()

    def transfer(self, number: NodeId, to: NodeId) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.reconfigure(Transfer(to), 0, self.now_ns)
        return actor.pump()

    def change(self, number: NodeId, *voters: NodeId, learners: tuple[NodeId, ...] = ()) -> Iterator[str]:
        """Request a membership change, starting any new members first."""
        for new in (*voters, *learners):
            if new not in self.actors:
                yield from self.start(new)
        actor = self.actors[number]
        actor.strategy.reconfigure(Members(voters, learners=learners), 0, self.now_ns)
        yield from actor.pump()

    # Disks

    def hold(self, *numbers: NodeId) -> Iterator[str]:
        """Hold back the writes of these members until `persist` is called."""
        for number in numbers:
            self.actors[number].is_held = True
        return iter(())

    def persist(self, number: NodeId, count: int = 1 << 30) -> Iterator[str]:
        """Make the member's oldest pending writes durable."""
        actor = self.actors[number]
        actor.persist(count)
        return actor.pump()

    def compact(self, number: NodeId) -> Iterator[str]:
        """Snapshot the applied state and keep only the log after it."""
        actor = self.actors[number]
        index = actor.strategy.audit().applied
        actor.snapshot = snapshot = actor.strategy.snapshot_at(index)
        actor.strategy.compact(index)
        entries = actor.book().entries
        base = Record(Kind.BASE, index, snapshot.term, encode_members(snapshot.members))
        actor.log = [
            base,
            *actor.strategy.carry(),
            *(entries[entry_index] for entry_index in sorted(entries) if entry_index > index),
        ]
        return actor.pump()

    # Network

    def post(self, sender: NodeId, to: NodeId, message: Any) -> None:
        self.laws.sent(sender, to, message)
        self.in_flight.append((sender, to, message))

    def deliver(self, *routes: str) -> Iterator[str]:
        """Deliver messages in flight: `1-2` from 1 to 2, `1-` from 1, `-2` to 2, or all if no
        route is given.
        """
        for delivery in self._pop_messages(routes):
            yield from self._deliver_message(*delivery)

    def repeat(self, *routes: str) -> Iterator[str]:
        """Deliver messages, and keep copies for `late`."""
        copies = self._pop_messages(routes)
        self.delayed += copies
        for delivery in copies:
            yield from self._deliver_message(*delivery)

    def delay(self, *routes: str) -> Iterator[str]:
        """Hold messages back for `late`."""
        self.delayed += self._pop_messages(routes)
        return iter(())

    def late(self, *routes: str) -> Iterator[str]:
        """Deliver delayed and duplicated messages."""
        self.in_flight, waiting = self.delayed, self.in_flight
        selected = self._pop_messages(routes)
        self.in_flight, self.delayed = waiting, self.in_flight
        for delivery in selected:
            yield from self._deliver_message(*delivery)

    def lose_messages(self, *routes: str) -> Iterator[str]:
        """Drop messages, reporting those that carry or acknowledge entries."""
        for sender, to, message in self._pop_messages(routes):
            if isinstance(message, Appended) or (hasattr(message, "entries") and message.entries):
                yield f"lost: {sender} to {to}: {self.dialect.say(message)}"

    def deliver_all(self, *among: NodeId) -> Iterator[str]:
        """Deliver messages among the given members until none is left. Other messages stay in flight."""
        participants = among or tuple(self.actors)
        while deliveries := [
            delivery
            for delivery in self.in_flight
            if delivery[0] in participants and delivery[1] in participants
        ]:
            self.in_flight.remove(deliveries[0])
            yield from self._deliver_message(*deliveries[0])

    def snapshot(self, sender: NodeId, to: NodeId) -> Iterator[str]:
        """Deliver the snapshot that is currently on the sender's disk."""
        recipient, source = self.actors[to], self.actors[sender]
        snapshot = source.snapshot
        assert snapshot is not None, f"member {sender} has no snapshot"
        yield f"{sender} to {to}: snapshot of {snapshot.index}/{snapshot.term}"
        term = source.strategy.audit().term
        recipient.strategy.snapshot_received(sender, snapshot, term, self.now_ns)
        yield from recipient.pump()
        source.strategy.snapshot_sent(to, is_taken=True)
        yield from source.pump()

    def snapshot_file(self, sender: NodeId, to: NodeId) -> Iterator[str]:
        """Copy the sender's snapshot to the recipient's disk without notifying the recipient."""
        self.actors[to].snapshot = self.actors[sender].snapshot
        return iter(())

    def _pop_messages(self, routes: tuple[str, ...]) -> list[tuple[NodeId, NodeId, Any]]:
        def is_meant(sender: NodeId, to: NodeId) -> bool:
            pairs = [route.split("-") for route in routes]
            return not pairs or any(a in {"", str(sender)} and b in {"", str(to)} for a, b in pairs)

        selected = [delivery for delivery in self.in_flight if is_meant(delivery[0], delivery[1])]
        self.in_flight = [delivery for delivery in self.in_flight if not is_meant(delivery[0], delivery[1])]
        return selected

    def _deliver_message(self, sender: NodeId, to: NodeId, message: Any) -> Iterator[str]:
        actor = self.actors[to]
        if actor.strategy is None:
            return
        yield f"{sender} to {to}: {self.dialect.say(message)}"
        actor.strategy.step(sender, message, self.now_ns)
        yield from actor.pump()

    # Invariants

    def _check_durable_quorum(self, index: int, term: int | None, members: Members) -> None:
        holders = {
            number
            for number, actor in self.actors.items()
            if actor.has_lost
            or actor.book().has(index, term)
            or (actor.snapshot is not None and actor.snapshot.index >= index)
        }
        if not has_quorum(members, holders):
            raise self.laws.violation(f"entry {index} is decided, and durable only on {sorted(holders)}")


def run(script: str, name: str) -> str:
    """Run a script and return it with each command's output below it.

    Raises `InvariantViolationError` on a violation.
    """
    stage = Stage(name)
    commands: dict[str, Callable[..., Iterator[str]]] = {
        "members": stage.start_members,
        "paxos": partial(stage.start_with, PAXOS),
        "zab": partial(stage.start_with, ZAB),
        "run": stage.pass_time,
        "beat": stage.send_heartbeat,
        "settle": stage.deliver_all,
        "drop": stage.lose_messages,
        "lose-log": stage.lose,
        "snapshot-file": stage.snapshot_file,
        "lose-patience": stage.expire_election_timeout,
    }
    lines: list[str] = []
    for line in script.splitlines():
        if line.startswith(" "):
            continue  # output of an earlier run
        lines.append(line)
        if line and not line.startswith("#"):
            command_name, *rest = line.split()
            positional = [int(token) if token.isdigit() else token for token in rest if "=" not in token]
            named = dict(token.split("=") for token in rest if "=" in token)
            command = commands.get(command_name) or getattr(stage, command_name)
            lines += [
                f"    {output}"
                for output in command(*positional, **{key: _value(key, named[key]) for key in named})
            ]
    return "\n".join(lines) + "\n"


def _value(key: str, text: str) -> Any:
    if key in {"witnesses", "learners"}:
        return tuple(map(int, text.split(",")))
    return text == "yes" if text in {"yes", "no"} else int(text)


if __name__ == "__main__":
    for file in map(Path, sys.argv[1:]):
        file.write_text(run(file.read_text(), file.stem))
