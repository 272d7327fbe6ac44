"""Real gateways that use Paxos or Zab, and migration of a store from one algorithm to another."""

from __future__ import annotations

import threading
from pathlib import Path

import pytest

from tests.cluster.members import Members
from tests.kit.simulate.simulator import gateway as say
from tests.system.process import no_tracebacks
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(120)]  # each test starts a cluster


@pytest.mark.parametrize("algorithm", ["paxos", "zab"])
def test_a_write_survives_the_death_of_the_leader(tmp_path: Path, algorithm: str) -> None:
    members = Members(tmp_path, algorithm=algorithm, heartbeat="100ms", election="2s")
    try:
        members.start_all()
        first = members.leader()
        other = next(number for number in members.numbers if number != first)
        assert "done" in members.cluster(other, "put", "recipe", "42")
        members.gateways[first].kill()
        assert until(lambda: members.leader() != first, "another leader", within_s=20)
        assert members.cluster(other, "get", "recipe") == "42\n"
        assert "done" in members.cluster(other, "put", "recipe", "43")
        members.launch(first)
        until(lambda: members.cluster(first, "get", "recipe") == "43\n", "the new value", within_s=20)
    finally:
        members.stop()
    no_tracebacks(members.gateways.values())


def test_write_rejected_without_a_leader_can_be_retried(tmp_path: Path) -> None:
    members = Members(tmp_path, algorithm="paxos")
    try:
        members.start_all()
        for number in (2, 3):
            members.hold(number)
        until(lambda: not members.view(1).get("leader"), "there is no leader")
        rejected = say("cluster", "put", "recipe", "1", "--state", str(members.gateways[1].state))
        assert (rejected.returncode, "there is no leader" in rejected.stderr) == (1, True)
        threading.Timer(2, members.release, [2]).start()
        assert "done" in members.cluster(1, "put", "recipe", "42")
    finally:
        members.stop()


def test_store_migrates_to_another_algorithm_through_a_snapshot(tmp_path: Path) -> None:
    members = Members(tmp_path, 1, algorithm="raft")
    gateway, file = members.gateways[1], tmp_path / "store.snapshot"
    config = str(gateway.config_dir)
    try:
        members.start_all()
        assert "done" in members.cluster(1, "put", "recipe", "42")
        for algorithm in ("paxos", "zab"):
            assert "bytes" in members.cluster(1, "snapshot", str(file))
            gateway.kill()
            members.configure(1, algorithm=algorithm)
            (gateway.state / "cluster").rename(tmp_path / f"before-{algorithm}")
            assert "is initialised from" in members.cluster(1, "restore", str(file), config)
            members.launch(1)
            members.leader()
            assert members.cluster(1, "get", "recipe") == "42\n"
    finally:
        members.stop()
    no_tracebacks(members.gateways.values())
