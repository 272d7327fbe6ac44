"""Seeded simulation of one Raft group on an unreliable network and unreliable disks.

It runs only the algorithm cores. The production log, store and member are simulated in tests/simulation.
"""

from __future__ import annotations

import heapq
import random
from collections import deque
from dataclasses import dataclass, field

from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.raft.raft import Raft
from gateway.cluster.consensus.raft.saved import Saved
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import (
    Kind,
    Load,
    Members,
    Ready,
    Record,
    RequestRejected,
    Snapshot,
    WantsSnapshot,
)

MS = 1_000_000
SETTINGS = Settings(
    heartbeat_ns=50 * MS, election_ns=300 * MS, message_bytes=400, in_flight_max=4, memory_bytes=2000
)


@dataclass
class Disk:
    """The durable records and snapshot of a node."""

    records: list[Record] = field(default_factory=list)
    snapshot: Snapshot | None = None


class Node:
    def __init__(self, arena: RaftSimulation, number: int, members: Members) -> None:
        self.arena, self.id, self.first_members = arena, number, members
        self.disk = Disk()
        self.pending: deque[Ready] = deque()
        self.raft: Raft | None = None
        self.applied: list[tuple[int, int, bytes]] = []
        self.refused: list[RequestRejected] = []
        self.start()

    def start(self) -> None:
        saved = Saved(self.first_members, memory_bytes_max=SETTINGS.memory_bytes)
        for record in self.disk.records:
            saved.add(record)
        snapshot = self.disk.snapshot
        if snapshot is not None:
            saved.apply_snapshot(snapshot)
        self.state = snapshot.index if snapshot else 0
        seed = self.arena.chance.getrandbits(60)
        self.raft = Raft(self.id, saved, self.arena.settings, seed=seed, now_ns=self.arena.now_ns)

    def crash(self) -> None:
        """Crash the node. A random prefix of its unsynced writes survives."""
        self.raft = None
        for ready in self.pending:
            if self.arena.chance.random() < 0.5:
                break
            self.write(ready)
        self.pending.clear()

    def write(self, ready: Ready) -> None:
        if ready.snapshot is not None:
            self.disk.snapshot = ready.snapshot
        self.disk.records += ready.records

    def persist(self) -> None:
        ready = self.pending.popleft()
        self.write(ready)
        assert self.raft is not None
        self.raft.on_persisted(ready.id)
        for envelope in ready.send_durable:
            self.arena.post(self.id, envelope.to, envelope.message)

    def pump(self) -> None:
        raft, arena = self.raft, self.arena
        while raft is not None and (ready := raft.ready(arena.now_ns)) is not None:
            self.pending.append(ready)
            for envelope in ready.send:
                arena.post(self.id, envelope.to, envelope.message)
            if ready.snapshot is not None:
                self.state = ready.snapshot.index
            for entry in ready.committed:
                assert entry.index == self.state + 1, (self.id, entry, self.state)
                self.state = entry.index
                arena.on_apply(self, entry)
            if ready.committed:
                raft.on_applied(self.state)
            for read in ready.reads:
                arena.on_read(self, read.id, read.index)
            for event in ready.events:
                if isinstance(event, WantsSnapshot):
                    arena.send_snapshot(self, event.to, event.after)
                elif isinstance(event, RequestRejected):
                    self.refused.append(event)
            for load in ready.loads:
                arena.after(arena.chance.randrange(5 * MS), self.load, raft, load)

    def load(self, raft: Raft, load: Load) -> None:
        if raft is self.raft:
            log: dict[int, Record] = {}
            for record in [*self.disk.records, *(r for ready in self.pending for r in ready.records)]:
                if record.kind < 16:
                    log[record.index] = record
                elif record.kind == Kind.TRUNCATE:
                    log = {i: r for i, r in log.items() if i < record.index}
            entries = []
            for index in range(load.first, min(load.upto, load.first + 5) + 1):
                if index not in log or index <= raft._core.log.view.base:
                    break
                entries.append(log[index])
            raft.entries_loaded(load, entries, self.arena.now_ns)

    def compact(self) -> None:
        """Snapshot the applied state and discard the log up to it."""
        raft = self.raft
        if raft is None or self.pending or self.state <= raft._core.log.view.base:
            return
        index = self.state
        self.disk.snapshot = snapshot = raft.snapshot_at(index)
        raft.compact(index)
        base = Record(Kind.BASE, index, snapshot.term, encode_members(snapshot.members))
        retained = [r for r in self.disk.records if r.kind >= 16 or r.index > index]
        states = [r for r in retained if r.kind == Kind.STATE][-1:]
        log: dict[int, Record] = {}
        for record in self.disk.records:
            if record.kind < 16:
                log[record.index] = record
            elif record.kind == Kind.TRUNCATE:
                log = {i: r for i, r in log.items() if i < record.index}
        self.disk.records = [base, *states, *(log[i] for i in sorted(log) if i > index)]


class RaftSimulation:
    def __init__(self, seed: int, *, nodes: int = 3, settings: Settings = SETTINGS) -> None:
        self.chance = random.Random(seed)
        self.settings = settings
        self.now_ns = 0
        self.loss = self.duplicate = 0.0
        self.delay_ns = 10 * MS
        self.cut: set[tuple[int, int]] = set()
        self._events: list[tuple[int, int, object, tuple[object, ...]]] = []
        self._count = 0
        self.history: dict[int, tuple[int, int, bytes]] = {}
        self.leaders: dict[int, int] = {}
        self.answers: list[tuple[int, int, int]] = []
        members = Members(tuple(range(1, nodes + 1)))
        self.nodes = {node: Node(self, node, members) for node in members.voters}

    def after(self, delay_ns: int, call: object, *args: object) -> None:
        self._count += 1
        heapq.heappush(self._events, (self.now_ns + delay_ns, self._count, call, args))

    def post(self, sender: int, to: int, message: object) -> None:
        if (sender, to) in self.cut or self.chance.random() < self.loss:
            return
        for _ in range(2 if self.chance.random() < self.duplicate else 1):
            self.after(self.chance.randrange(1, self.delay_ns), self.deliver, sender, to, message)

    def deliver(self, sender: int, to: int, message: object) -> None:
        node = self.nodes.get(to)
        if node is not None and node.raft is not None and (sender, to) not in self.cut:
            node.raft.step(sender, message, self.now_ns)

    def send_snapshot(self, node: Node, to: int, after: int) -> None:
        raft = node.raft
        assert raft is not None
        if node.disk.snapshot is None or node.disk.snapshot.index <= after:
            node.compact()
        snapshot = node.disk.snapshot
        if snapshot is None or snapshot.index <= after:
            self.after(20 * MS, lambda: node.raft is raft and self.send_snapshot(node, to, after))
            return
        if (node.id, to) in self.cut or self.chance.random() < self.loss:
            self.after(20 * MS, lambda: node.raft is raft and raft.snapshot_sent(to, is_taken=False))
        else:
            self.after(self.chance.randrange(30 * MS), self.deliver_snapshot, node, raft, to, snapshot)

    def deliver_snapshot(self, node: Node, sender: Raft, to: int, snapshot: Snapshot) -> None:
        raft = self.nodes[to].raft if to in self.nodes else None
        if raft is not None:
            raft.snapshot_received(node.id, snapshot, sender.audit().term, self.now_ns)
        if node.raft is sender:
            sender.snapshot_sent(to, is_taken=raft is not None)

    def on_apply(self, node: Node, entry: Record) -> None:
        """Check state machine safety: no two nodes apply different entries at the same index (5.4.3)."""
        applied = (entry.index, entry.term, entry.data)
        witness = node.raft is not None and node.id in node.raft.audit().members.witnesses
        if not witness:
            assert self.history.setdefault(entry.index, applied) == applied, (
                node.id,
                applied,
                self.history[entry.index],
            )

    def on_read(self, node: Node, read_id: int, index: int) -> None:
        self.answers.append((node.id, read_id, index))

    def check(self) -> None:
        """Check election safety: at most one leader per term (5.2)."""
        for node in self.nodes.values():
            if node.raft is not None:
                audit = node.raft.audit()
                if audit.role == "leader":
                    assert self.leaders.setdefault(audit.term, node.id) == node.id, audit

    def run(self, for_ns: int) -> None:
        """Run the simulation for `for_ns` nanoseconds."""
        until_ns = self.now_ns + for_ns
        while True:
            for node in self.nodes.values():
                node.pump()
                while node.pending and node.raft is not None and self.chance.random() < 0.7:
                    node.persist()
                    node.pump()
            self.check()
            times = [self._events[0][0]] if self._events else []
            for node in self.nodes.values():
                if node.pending and node.raft is not None:
                    times.append(self.now_ns + 2 * MS)
                if node.raft is not None and (deadline := node.raft.deadline_ns()) is not None:
                    times.append(deadline)
            now_ns = max(self.now_ns, min(times, default=until_ns))
            if now_ns >= until_ns:
                self.now_ns = until_ns
                return
            self.now_ns = now_ns
            for node in self.nodes.values():
                deadline = None if node.raft is None else node.raft.deadline_ns()
                if deadline is not None and deadline <= now_ns:
                    node.raft.tick(now_ns)
            while self._events and self._events[0][0] <= now_ns:
                _, _, call, args = heapq.heappop(self._events)
                call(*args)

    def leader(self) -> Node | None:
        """Return the leader with the highest term, if any."""
        leaders = [n for n in self.nodes.values() if n.raft is not None and n.raft.audit().role == "leader"]
        return max(leaders, key=lambda node: node.raft.audit().term, default=None)
