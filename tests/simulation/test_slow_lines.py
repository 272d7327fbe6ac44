"""Members with the product's settings catch up over 256 kbit/s with 200 ms of delay in each direction."""

from __future__ import annotations

import sys

import pytest

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.algorithms.zab import ZabAlgorithm
from gateway.cluster.consensus.paxos.settings import Settings as PaxosSettings
from gateway.cluster.consensus.pbft.settings import Settings as PbftSettings
from gateway.cluster.consensus.raft.settings import Settings as RaftSettings
from gateway.cluster.consensus.zab.settings import Settings as ZabSettings
from gateway.cluster.server.member import Member
from gateway.cluster.server.member_io import SnapshotPolicy
from gateway.cluster.server.requests import RequestResult
from gateway.cluster.wire.commands import Outcome, Put
from tests.cluster.consensus.paxos_invariants import PaxosInvariants
from tests.cluster.consensus.pbft import pbft_invariants
from tests.cluster.consensus.zab_invariants import ZabInvariants
from tests.simulation.algorithms import LAWS
from tests.simulation.doubting import Toy
from tests.simulation.lines import LinkedWorld
from tests.simulation.machine import MS
from tests.simulation.world import GROUP
from tests.support.seeds import sample

S = 1000 * MS
BYTES_PER_S = 32_000
ALGORITHMS = ["raft", "paxos", "zab", "pbft"]


@pytest.fixture(autouse=True)
def _laws_for_the_products_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(LAWS, "paxos", lambda name: PaxosInvariants(name, window=PaxosSettings().window))
    monkeypatch.setitem(LAWS, "zab", lambda name: ZabInvariants(name, counter_max=ZabSettings().counter_max))
    monkeypatch.setattr(pbft_invariants, "WINDOW", PbftSettings().window)


class Cluster:
    """A cluster with a leader, and one follower that has stopped and returns behind a slow line."""

    def __init__(self, name: str, *, seed: int = 0, entries_kept: int = 5_000) -> None:
        toy = Toy(PbftSettings())
        algorithms: dict[str, Algorithm] = {
            "raft": RaftAlgorithm(RaftSettings()),
            "paxos": PaxosAlgorithm(PaxosSettings()),
            "zab": ZabAlgorithm(ZabSettings()),
            "pbft": toy,
        }
        self.world = world = LinkedWorld(
            seed,
            algorithm=algorithms[name],
            nodes=4 if name == "pbft" else 3,
            snapshot_policy=SnapshotPolicy(entries_kept=entries_kept),
        )
        world.looks_every = sys.maxsize  # reading large logs is slow, and no disk fails here
        toy.clock = lambda _: 1_000_000 + world.now_ns // MS
        if isinstance(laws := world.laws[GROUP], pbft_invariants.PbftInvariants):
            laws.made = toy.made
        world.run(10 * S, until=world.leader)
        world.run(S // 2)
        self.write(1, 10)
        self.slow = world.machines[max(world.machines.keys() - {self.leader.node})]
        world.run(S // 2)
        self.slow.kill()
        self.line = world.put_behind(self.slow.number, bits_per_s=8 * BYTES_PER_S, delay_ms=200)

    @property
    def leader(self) -> Member:
        leader = self.world.leader()
        assert leader is not None
        return leader

    @property
    def follower(self) -> Member:
        assert self.slow.node is not None
        return self.slow.node.members[GROUP]

    def write(self, count: int, size: int) -> None:
        """Write new keys one after another."""
        for _ in range(count):
            results: list[RequestResult] = []
            machine = self.world.machines[self.leader.node]
            put = Put(b"%d" % self.leader.store.revision, self.world.chance.randbytes(size))
            self.leader.submit(put, results.append, machine.now_ns(), until_ns=machine.now_ns() + 60 * S)
            machine.wake()
            self.world.run(60 * S, until=lambda: results)  # noqa: B023 - called within this iteration
            assert [type(result) for result in results] == [Outcome]

    def assert_catches_up(self, missing_bytes: int) -> None:
        term = self.leader.strategy.audit().term
        goal = self.leader.store.revision
        self.world.run(
            (10 + 2 * missing_bytes // BYTES_PER_S) * S, until=lambda: self.follower.store.revision >= goal
        )
        assert self.follower.store.digest() == self.leader.store.digest()
        self.world.run(3 * S)  # a needless repetition could still follow
        assert missing_bytes < self.line.sent_bytes <= 1.5 * missing_bytes
        assert self.line.longest_wait_ns < S
        assert self.leader.strategy.audit().term == term


def _case(count: int, size: int, *marks: pytest.MarkDecorator) -> object:
    return pytest.param(count, size, marks=marks, id=f"{count}x{size}")


@pytest.mark.parametrize("algorithm", ALGORITHMS)
@pytest.mark.parametrize(
    ("count", "size"),
    [
        _case(20, 20_000),
        _case(1, 1_000_000, pytest.mark.slow),
        _case(120, 25_000, pytest.mark.long),  # more than Raft keeps in memory
        _case(100, 4_000, pytest.mark.long),
    ],
)
def test_a_member_catches_up_from_the_log(algorithm: str, count: int, size: int) -> None:
    cluster = Cluster(algorithm)
    cluster.write(count, size)
    cluster.world.run(11 * S if algorithm == "pbft" else 0)  # the timestamps of its batches become too old
    cluster.slow.start()
    cluster.assert_catches_up(count * size)


@pytest.mark.slow
@pytest.mark.parametrize("algorithm", ALGORITHMS)
@pytest.mark.parametrize(("count", "size"), [_case(8, 100_000), _case(30, 100_000, pytest.mark.long)])
def test_a_member_catches_up_from_a_snapshot(algorithm: str, count: int, size: int) -> None:
    cluster = Cluster(algorithm, entries_kept=0)
    cluster.write(count, size)
    assert cluster.leader.take_snapshot()
    cluster.world.run(S)
    cluster.slow.start()
    cluster.assert_catches_up(count * size)
    assert cluster.slow.node is not None
    assert cluster.slow.node.snapshots.newest(GROUP) is not None


@pytest.mark.slow
@pytest.mark.parametrize("algorithm", sample(ALGORITHMS, every=3))
def test_a_member_that_keeps_up_gets_each_write_once(algorithm: str) -> None:
    cluster = Cluster(algorithm)
    cluster.slow.start()
    cluster.world.run(2 * S)
    for _ in range(10):
        cluster.write(1, 40_000)
        cluster.world.run(2 * S)
    cluster.assert_catches_up(10 * 40_000)


@pytest.mark.slow
@pytest.mark.parametrize("algorithm", sample(["raft", "paxos", "zab"], every=3))
def test_the_leader_stays_while_its_only_follower_receives_a_large_write(algorithm: str) -> None:
    cluster = Cluster(algorithm)
    cluster.slow.start()
    cluster.world.run(2 * S)
    (other,) = cluster.world.machines.keys() - {cluster.leader.node, cluster.slow.number}
    cluster.world.machines[other].kill()
    term = cluster.leader.strategy.audit().term
    cluster.write(1, 400_000)
    assert cluster.leader.strategy.audit().term == term
    cluster.assert_catches_up(400_000)
