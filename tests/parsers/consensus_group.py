"""For the `cluster` target: an in-memory group elects a leader and commits, while one member sends a fuzzed
input.

The first byte of an input is the number of messages that are delivered before it. Its chunks then replace the
next message, or are edits to it. Under PBFT their sender has valid keys.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.pbft import PbftAlgorithm
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.consensus.pbft.messages import Sealed
from gateway.cluster.consensus.pbft.settings import Settings as PbftSettings
from gateway.cluster.consensus.raft.settings import Settings as RaftSettings
from gateway.cluster.consensus.strategy import Members, Transfer
from gateway.core.encoding.decoding import DECODE_ERRORS
from tests.parsers.entry import edit_scalars, split_chunks
from tests.simulation.algorithms import paxos, zab
from tests.simulation.liars import ToyKeys

ALGORITHMS = ("raft", "paxos", "zab", "pbft")
MESSAGES_MAX = 120  # before the input
MESSAGES_AFTER = 12
_TIMES: dict[str, Any] = {"heartbeat_ns": 50_000_000, "election_ns": 300_000_000}


class _Keys(ToyKeys):
    """Accepts any signature of `liar`, which the fuzzer could not compute."""

    liar = 0

    def is_signature(self, signer: int, body: bytes, signature: bytes) -> bool:
        return signer == self.liar or super().is_signature(signer, body, signature)


def _algorithm(name: str, keys: _Keys) -> Algorithm:
    if name == "pbft":
        return PbftAlgorithm(PbftSettings(**_TIMES), keys, wall_ms=lambda: 0)
    return {"raft": lambda: RaftAlgorithm(RaftSettings(**_TIMES)), "paxos": paxos, "zab": zab}[name]()


class Group:
    """A group of members whose disk writes complete immediately.

    Time advances only while no message is pending.
    """

    def __init__(self, name: str) -> None:
        members = Members((1, 2, 3, 4) if name == "pbft" else (1, 2, 3))
        self.keys = {node: _Keys(node, {}) for node in members.voters}
        algorithms = {node: _algorithm(name, keys) for node, keys in self.keys.items()}
        self.decode, self.encode = algorithms[1].decode, algorithms[1].encode
        self.cores = {
            node: algorithm.start(node, algorithm.fold(members), seed=node, now_ns=0)
            for node, algorithm in algorithms.items()
        }
        self.waiting: deque[tuple[int, int, Any]] = deque()
        self.now_ns = self._turn = 0

    def next_message(self) -> tuple[int, int, Any] | None:
        """Return the next (sender, receiver, message), or None if the group has become idle."""
        for _ in range(20):
            if self.waiting:
                return self.waiting.popleft()
            self._act()
        return None

    def deliver(self, sender: int, to: int, message: Any) -> None:
        self.cores[to].step(sender, message, self.now_ns)
        self._execute(to)

    def run(self, count: int) -> None:
        for _ in range(count):
            if delivery := self.next_message():
                self.deliver(*delivery)

    def _act(self) -> None:
        """Make the next request of the scenario, or let the next timer expire."""
        leader = self.cores[1].audit().leader
        self._turn += leader in self.cores
        other = leader % 3 + 1
        match self._turn if leader in self.cores else 0:
            case 1:
                self.cores[leader].propose(b"command", 1, self.now_ns)
            case 2:
                self.cores[other].read_index(2, self.now_ns)
            case 4:
                self.cores[leader].reconfigure(Transfer(other), 3, self.now_ns)
            case _:
                deadlines = [due for core in self.cores.values() if (due := core.deadline_ns()) is not None]
                self.now_ns = max(self.now_ns + 1, min(deadlines, default=0))
                for core in self.cores.values():
                    core.tick(self.now_ns)
        for node in self.cores:
            self._execute(node)

    def _execute(self, node: int) -> None:
        core = self.cores[node]
        while (ready := core.ready(self.now_ns)) is not None:
            core.on_persisted(ready.id)
            for envelope in (*ready.send, *ready.send_durable):
                if envelope.to in self.cores:
                    self.waiting.append((node, envelope.to, envelope.message))
            if ready.committed:
                core.on_applied(ready.committed[-1].index)


def consensus(name: str, data: bytes, *, is_edit: bool = False) -> None:
    """Run one input."""
    group = Group(name)
    group.run(int.from_bytes(data[:1]) % MESSAGES_MAX)
    delivery = group.next_message()
    assert delivery is not None
    sender, to, original = delivery
    body = original.body if name == "pbft" else group.encode(original)
    for keys in group.keys.values():
        keys.liar = sender
    for chunk in (
        [edit_scalars(body, edits) for edits in split_chunks(data[1:])] if is_edit else split_chunks(data[1:])
    ):
        sealed = group.encode(Sealed(chunk, group.keys[sender].code(to, chunk))) if name == "pbft" else chunk
        try:
            message = group.decode(sealed)
        except DECODE_ERRORS:
            return
        group.deliver(sender, to, message)
    group.run(MESSAGES_AFTER)


def consensus_seeds(name: str) -> list[bytes]:
    """Return the first message of each type and size class in an undisturbed run."""
    group, seeds = Group(name), dict[object, bytes]()
    for number in range(MESSAGES_MAX):
        delivery = group.next_message()
        assert delivery is not None
        body = delivery[2].body if name == "pbft" else group.encode(delivery[2])
        seeds.setdefault((body[:2], len(body) // 8), bytes([number]) + body)
        group.deliver(*delivery)
    return list(seeds.values())
