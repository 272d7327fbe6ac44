"""Raft on an unreliable network and disks: members never diverge, and converge once the faults stop."""

from __future__ import annotations

import pytest

from tests.cluster.consensus.raft_simulation import MS, RaftSimulation
from tests.support.seeds import seeds

pytestmark = pytest.mark.simulation


def inject_faults(arena: RaftSimulation, rounds: int) -> None:
    chance = arena.chance
    ids = list(arena.nodes)
    for number in range(rounds):
        arena.loss = chance.choice((0.0, 0.0, 0.1, 0.4))
        arena.duplicate = chance.choice((0.0, 0.2))
        arena.delay_ns = chance.choice((5, 50, 400)) * MS
        arena.cut = {
            (a, b) for a in ids for b in ids if a != b and chance.random() < chance.choice((0.0, 0.0, 0.3))
        }
        node = arena.nodes[chance.choice(ids)]
        if node.raft is None:
            node.start()
        elif chance.random() < 0.3:
            node.crash()
        elif chance.random() < 0.3:
            node.compact()
        for _ in range(chance.randrange(8)):
            target = arena.nodes[chance.choice(ids)]
            if target.raft is not None:
                target.raft.propose(b"%d" % number * chance.randrange(1, 40), number, arena.now_ns)
                target.raft.read_index(number, arena.now_ns)
        arena.run(chance.randrange(400 * MS))


def heal(arena: RaftSimulation) -> None:
    arena.loss = arena.duplicate = 0.0
    arena.cut = set()
    arena.delay_ns = 10 * MS
    for node in arena.nodes.values():
        if node.raft is None:
            node.start()
    arena.run(8000 * MS)


@seeds(3, of=60)
def test_members_converge_after_random_faults(seed: int) -> None:
    arena = RaftSimulation(seed, nodes=3 + 2 * (seed % 2))
    inject_faults(arena, 60)
    heal(arena)
    leader = arena.leader()
    assert leader is not None
    leader.raft.propose(b"the last", 1, arena.now_ns)
    arena.run(2000 * MS)
    audits = [node.raft.audit() for node in arena.nodes.values()]
    assert len({(audit.committed, audit.applied, audit.last) for audit in audits}) == 1, audits
    assert b"the last" in {data for _, _, data in arena.history.values()}
