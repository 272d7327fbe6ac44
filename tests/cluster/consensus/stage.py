"""Members that do what a script says, one step at a time, and what they answer: stories a reviewer can read.

A line of a script is a command; what came of it stands below, indented. Messages stay on their way until the
script delivers them, disks write at once unless it holds them back, and time passes only where it says so.
`python -m tests.cluster.consensus.stage FILE…` writes what comes of the commands into the files.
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
    Led,
    Load,
    Members,
    NodeId,
    Ready,
    Record,
    Refused,
    Snapshot,
    Transfer,
    WantsSnapshot,
)
from tests.cluster.consensus.dialects import PAXOS, RAFT, ZAB, Dialect
from tests.cluster.consensus.laws import Book, Laws, RaftLaws, Watched, has_quorum

MS = 1_000_000
ELECTION_NS = 300 * MS


class Actor:
    """One member: what is durable, and what waits for its disk."""

    def __init__(self, stage: Stage, number: NodeId) -> None:
        self.stage, self.number = stage, number
        self.log: list[Record] = []
        self.snapshot: Snapshot | None = None
        self.strategy: Any = None
        self.waiting: deque[Ready] = deque()
        self.is_held = False
        self.has_lost = False

    def start(self) -> None:
        """From what is on its disk."""
        stage = self.stage
        fold = stage.algorithm.fold(stage.members)
        stage.laws.forget(self.number)
        for record in self.log:
            fold.add(record)
            stage.laws.found(self.number, record)
        if self.snapshot is not None:
            fold.settle(self.snapshot)
        stage.laws.began(self.number, self.snapshot)
        strategy = stage.algorithm.start(self.number, fold, seed=self.number, now_ns=stage.now_ns)
        self.strategy = Watched(strategy, self.number, stage.laws)

    def stop(self) -> None:
        """The power goes, and with it whatever the disk had not done."""
        self.strategy = None
        self.waiting.clear()
        self.is_held = False

    def pump(self) -> Iterator[str]:
        """Everything it wants done."""
        while self.strategy is not None and (ready := self.strategy.ready(self.stage.now_ns)) is not None:
            yield from map(self._tell_record, ready.records)
            self.waiting.append(ready)
            for envelope in ready.send:
                self.stage.post(self.number, envelope.to, envelope.message)
            for entry in ready.committed:
                yield f"{self.number} applies {self.stage.dialect.entry(entry)}"
            if ready.committed:
                self.strategy.applied(ready.committed[-1].index)
            for read in ready.reads:
                yield f"{self.number} reads #{read.id} at {read.index}"
            yield from filter(None, map(self._tell_event, ready.events))
            for load in ready.loads:
                self._load(load)
            if not self.is_held:
                self.persist(1)

    def persist(self, count: int) -> None:
        """The oldest so many writes are durable."""
        for _ in range(min(count, len(self.waiting))):
            ready = self.waiting.popleft()
            self.snapshot = ready.snapshot or self.snapshot
            self.log += ready.records
            self.strategy.persisted(ready.id)
            for envelope in ready.send_durable:
                self.stage.post(self.number, envelope.to, envelope.message)

    def book(self) -> Book:
        """Its log as it would be read after a power cut."""
        book = self.stage.laws.new_book()
        for record in self.log:
            book.add(record)
        return book

    def _load(self, load: Load) -> None:
        entries = self.book().entries
        found = [entries[index] for index in range(load.first, load.upto + 1) if index in entries]
        self.strategy.entries_loaded(load, found, self.stage.now_ns)

    def _tell_record(self, record: Record) -> str:
        if record.kind == Kind.STATE:
            return f"{self.number} writes {self.stage.dialect.state(record)}"
        if record.kind == Kind.TRUNCATE:
            return f"{self.number} voids entries from {record.index} on"
        if record.kind == Kind.BASE:
            return f"{self.number} begins behind {record.index}/{record.term}"
        return f"{self.number} writes {self.stage.dialect.entry(record)}"

    def _tell_event(self, event: Event) -> str:
        if isinstance(event, Refused):
            return f"{self.number} refuses #{event.id}: {event.reason}"
        if isinstance(event, Led):
            term = self.stage.dialect.term(event.term)
            if event.leader == self.number:
                return f"{self.number} leads term {term}"
            return f"{self.number} follows {event.leader} in term {term}" if event.leader else ""
        if isinstance(event, WantsSnapshot):
            return f"{self.number} wants a snapshot for {event.to}, which has {event.after}"
        return f"{self.number} {type(event).__name__.lower()}"


class Stage:
    """The members of one group. Each command returns what came of it, a line for each thing."""

    def __init__(self, name: str) -> None:
        self.now_ns = 0
        self.name = name
        self.dialect = RAFT
        self.laws: Laws = RaftLaws(name)
        self.laws.on_decided = self._look_at_disks
        self.actors: dict[NodeId, Actor] = {}
        self.under_way: list[tuple[NodeId, NodeId, Any]] = []
        self.delayed: list[tuple[NodeId, NodeId, Any]] = []
        self.members = Members(())
        self.algorithm: Algorithm = RaftAlgorithm(Settings())

    # Who is there

    def begin_with(self, dialect: Dialect, *voters: NodeId, **settings: Any) -> Iterator[str]:
        """These are the first members, and agree by another algorithm than Raft."""
        self.dialect = dialect
        self.laws = dialect.laws(self.name, **settings)
        self.laws.on_decided = self._look_at_disks
        self.algorithm = dialect.algorithm(**settings)
        self.members = Members(voters)
        for number in voters:
            yield from self.start(number)

    def begin(self, *voters: NodeId, witnesses: tuple[NodeId, ...] = (), **settings: Any) -> Iterator[str]:
        """These are the first members."""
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
        """Its log is spoiled on disk; what it promised can still be read."""
        actor = self.actors[number]
        actor.stop()
        promise = next((one for one in reversed(actor.log) if one.kind == Kind.STATE), None)
        kept = self.algorithm.quarantine(promise)
        if kept is None:
            return iter([f"{number} cannot take part any more"])
        actor.log, actor.snapshot, actor.has_lost = [kept], None, True
        return self.start(number)

    # Time

    def campaign(self, number: NodeId) -> Iterator[str]:
        """Nobody has heard a leader for long, and this one's patience ends first."""
        self.now_ns += 2 * ELECTION_NS
        return self.tick(number)

    def lose_patience(self, number: NodeId) -> Iterator[str]:
        """As early as it may: patience has a random length."""
        actor = self.actors[number]
        actor.strategy.tick(self.now_ns + ELECTION_NS)
        return actor.pump()

    def elect(self, number: NodeId, *voters: NodeId) -> Iterator[str]:
        """Let it campaign, and only these answer; what it sends as leader waits. Tells how it ends."""
        actor = self.actors[number]
        for _ in range(3):  # its term may be old: then it learns the newer one first
            told = [*self.campaign(number)]
            while actor.strategy.audit().role != "leader":
                ours = [one for one in self.under_way if self._is_of_election(one, number, voters)]
                if not ours:
                    break
                self.under_way.remove(ours[0])
                told += self._bring(*ours[0])
            if actor.strategy.audit().role == "leader":
                return iter([line for line in told if " leads " in line])
        return iter([f"{number} is not elected"])

    def _is_of_election(
        self, way: tuple[NodeId, NodeId, Any], number: NodeId, voters: Iterable[NodeId]
    ) -> bool:
        sender, to, message = way
        is_between = (sender == number and to in voters) or (to == number and sender in voters)
        return is_between and isinstance(message, self.dialect.election)

    def reign(self, number: NodeId, milliseconds: int, *subjects: NodeId) -> Iterator[str]:
        """Heartbeats for so long, heard and answered by these only."""
        until_ns = self.now_ns + milliseconds * MS
        while self.now_ns < until_ns:
            for _ in (*self.beat(number), *self.settle(number, *subjects)):
                pass
        return iter(())

    def pass_time(self, milliseconds: int, *among: NodeId) -> Iterator[str]:
        """Everything that comes due and is said among these happens.

        Tells who leads, what is applied, and who wants a snapshot."""
        everybody = among or tuple(self.actors)
        until_ns = self.now_ns + milliseconds * MS
        while True:
            alive = [self.actors[one] for one in everybody if self.actors[one].strategy is not None]
            due_ns = min(actor.strategy.deadline_ns() for actor in alive)
            if due_ns > until_ns:
                self.now_ns = until_ns
                return
            self.now_ns = max(self.now_ns, due_ns)
            for actor in alive:
                if actor.strategy.deadline_ns() <= self.now_ns:
                    actor.strategy.tick(self.now_ns)
                told = [*actor.pump(), *self.settle(*everybody)]
                yield from (
                    line for line in told if any(word in line for word in (" leads ", " applies ", " wants "))
                )

    def wait(self, milliseconds: int) -> Iterator[str]:
        self.now_ns += milliseconds * MS
        return iter(())

    def tick(self, number: NodeId) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.tick(self.now_ns)
        return actor.pump()

    def beat(self, number: NodeId) -> Iterator[str]:
        """A heartbeat of a leader."""
        self.now_ns = max(self.now_ns, self.actors[number].strategy.deadline_ns())
        return self.tick(number)

    # What is asked

    def propose(self, number: NodeId, text: str) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.propose(text.encode(), 0, self.now_ns)
        return actor.pump()

    def read(self, number: NodeId, asked: int) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.read_index(asked, self.now_ns)
        return actor.pump()

    def transfer(self, number: NodeId, to: NodeId) -> Iterator[str]:
        actor = self.actors[number]
        actor.strategy.reconfigure(Transfer(to), 0, self.now_ns)
        return actor.pump()

    def change(self, number: NodeId, *voters: NodeId, learners: tuple[NodeId, ...] = ()) -> Iterator[str]:
        """New ones are there already."""
        for new in (*voters, *learners):
            if new not in self.actors:
                yield from self.start(new)
        actor = self.actors[number]
        actor.strategy.reconfigure(Members(voters, learners=learners), 0, self.now_ns)
        yield from actor.pump()

    # Disks

    def hold(self, *numbers: NodeId) -> Iterator[str]:
        """Their disks take long."""
        for number in numbers:
            self.actors[number].is_held = True
        return iter(())

    def persist(self, number: NodeId, count: int = 1 << 30) -> Iterator[str]:
        """The oldest writes that wait are durable."""
        actor = self.actors[number]
        actor.persist(count)
        return actor.pump()

    def compact(self, number: NodeId) -> Iterator[str]:
        """Keep a snapshot of what was applied, and only the log behind it."""
        actor = self.actors[number]
        index = actor.strategy.audit().applied
        actor.snapshot = snapshot = actor.strategy.snapshot_at(index)
        actor.strategy.compact(index)
        entries = actor.book().entries
        base = Record(Kind.BASE, index, snapshot.term, encode_members(snapshot.members))
        actor.log = [base, *actor.strategy.carry(), *(entries[one] for one in sorted(entries) if one > index)]
        return actor.pump()

    # The network

    def post(self, sender: NodeId, to: NodeId, message: Any) -> None:
        self.laws.sent(sender, to, message)
        self.under_way.append((sender, to, message))

    def deliver(self, *ways: str) -> Iterator[str]:
        """What is under way now: `1-2` from 1 to 2, `1-` from 1, `-2` to 2; without any, everything."""
        for one in self._take(ways):
            yield from self._bring(*one)

    def repeat(self, *ways: str) -> Iterator[str]:
        """Deliver it, and let it come once more with `late`."""
        copies = self._take(ways)
        self.delayed += copies
        for one in copies:
            yield from self._bring(*one)

    def delay(self, *ways: str) -> Iterator[str]:
        """Let it come with `late` only."""
        self.delayed += self._take(ways)
        return iter(())

    def late(self, *ways: str) -> Iterator[str]:
        """What was delayed or comes a second time."""
        self.under_way, waiting = self.delayed, self.under_way
        taken = self._take(ways)
        self.under_way, self.delayed = waiting, self.under_way
        for one in taken:
            yield from self._bring(*one)

    def lose_messages(self, *ways: str) -> Iterator[str]:
        """Tells of entries and of what confirms them."""
        for sender, to, message in self._take(ways):
            if isinstance(message, Appended) or (hasattr(message, "entries") and message.entries):
                yield f"lost: {sender} to {to}: {self.dialect.say(message)}"

    def settle(self, *among: NodeId) -> Iterator[str]:
        """Deliver between these, and whatever follows from it, until nothing is left; the rest waits."""
        everybody = among or tuple(self.actors)
        while ways := [one for one in self.under_way if one[0] in everybody and one[1] in everybody]:
            self.under_way.remove(ways[0])
            yield from self._bring(*ways[0])

    def snapshot(self, sender: NodeId, to: NodeId) -> Iterator[str]:
        """Bring the sender's snapshot, as it is on its disk now."""
        there, here = self.actors[to], self.actors[sender]
        snapshot = here.snapshot
        assert snapshot is not None, f"member {sender} has no snapshot"
        yield f"{sender} to {to}: snapshot of {snapshot.index}/{snapshot.term}"
        term = here.strategy.audit().term
        there.strategy.snapshot_received(sender, snapshot, term, self.now_ns)
        yield from there.pump()
        here.strategy.snapshot_sent(to, is_taken=True)
        yield from here.pump()

    def snapshot_file(self, sender: NodeId, to: NodeId) -> Iterator[str]:
        """The sender's snapshot is on the other's disk, who has not looked at it yet."""
        self.actors[to].snapshot = self.actors[sender].snapshot
        return iter(())

    def _take(self, ways: tuple[str, ...]) -> list[tuple[NodeId, NodeId, Any]]:
        def is_meant(sender: NodeId, to: NodeId) -> bool:
            pairs = [way.split("-") for way in ways]
            return not pairs or any(a in {"", str(sender)} and b in {"", str(to)} for a, b in pairs)

        taken = [one for one in self.under_way if is_meant(one[0], one[1])]
        self.under_way = [one for one in self.under_way if not is_meant(one[0], one[1])]
        return taken

    def _bring(self, sender: NodeId, to: NodeId, message: Any) -> Iterator[str]:
        actor = self.actors[to]
        if actor.strategy is None:
            return
        yield f"{sender} to {to}: {self.dialect.say(message)}"
        actor.strategy.step(sender, message, self.now_ns)
        yield from actor.pump()

    # What must always be true

    def _look_at_disks(self, index: int, term: int | None, members: Members) -> None:
        holders = {
            number
            for number, actor in self.actors.items()
            if actor.has_lost
            or actor.book().has(index, term)
            or (actor.snapshot is not None and actor.snapshot.index >= index)
        }
        if not has_quorum(members, holders):
            raise self.laws.broken(f"entry {index} is decided, and durable only on {sorted(holders)}")


def run(script: str, name: str) -> str:
    """The script with what came of each command below it. Raises `Broken`."""
    stage = Stage(name)
    commands: dict[str, Callable[..., Iterator[str]]] = {
        "members": stage.begin,
        "paxos": partial(stage.begin_with, PAXOS),
        "zab": partial(stage.begin_with, ZAB),
        "run": stage.pass_time,
        "drop": stage.lose_messages,
        "lose-log": stage.lose,
        "snapshot-file": stage.snapshot_file,
        "lose-patience": stage.lose_patience,
    }
    told: list[str] = []
    for line in script.splitlines():
        if line.startswith(" "):
            continue  # what came of it before
        told.append(line)
        if line and not line.startswith("#"):
            word, *rest = line.split()
            plain = [int(one) if one.isdigit() else one for one in rest if "=" not in one]
            named = dict(one.split("=") for one in rest if "=" in one)
            command = commands.get(word) or getattr(stage, word)
            told += [
                f"    {one}" for one in command(*plain, **{key: _value(key, named[key]) for key in named})
            ]
    return "\n".join(told) + "\n"


def _value(key: str, text: str) -> Any:
    if key in {"witnesses", "learners"}:
        return tuple(map(int, text.split(",")))
    return text == "yes" if text in {"yes", "no"} else int(text)


if __name__ == "__main__":
    for file in map(Path, sys.argv[1:]):
        file.write_text(run(file.read_text(), file.stem))
