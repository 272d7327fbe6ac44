"""A member that has lost its state is excluded. Acknowledged writes survive, and the failure is reported."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.cluster.in_process_cluster import InProcessCluster

pytestmark = pytest.mark.slow

TRUSTING = ("raft", "paxos", "zab")
ALL = (*TRUSTING, "pbft")


def _lose_disk(members: InProcessCluster, number: int) -> None:
    members.wipe(number)


def _put_back(members: InProcessCluster, number: int) -> None:
    members.restore_copy(number)


def _lose_log(members: InProcessCluster, number: int) -> None:
    for path in (members.state_dir(number) / "log").iterdir():
        path.unlink()


@pytest.mark.parametrize(
    ("algorithm", "forget"),
    [
        pytest.param(
            algorithm, lose_state, marks=() if (algorithm_index + loss_index) % 3 == 0 else pytest.mark.long
        )
        for algorithm_index, algorithm in enumerate(ALL)
        for loss_index, lose_state in enumerate([_lose_disk, _put_back, _lose_log])
    ],
)
def test_acknowledged_write_survives_a_member_that_loses_its_state(
    tmp_path: Path, algorithm: str, forget: Callable[[InProcessCluster, int], None]
) -> None:
    """One member misses a write and another loses it. The two must not form a quorum without the third."""

    async def go() -> None:
        async with InProcessCluster(tmp_path, algorithm) as members:
            members.start()
            leader = await members.wait_for_leader()
            away, forgetful, *_ = (number for number in members.numbers if number != leader)
            await members.stop(forgetful)
            members.copy(forgetful)
            members.start(forgetful)
            await members.wait_for_leader()
            await members.put(forgetful, "early", "1")
            await members.stop(away)
            await members.put(forgetful, "precious", "42")
            await members.stop(forgetful)
            forget(members, forgetful)
            await members.stop(leader)
            members.start(away, forgetful)
            await members.until(lambda: members.running[forgetful].failure, "it reports the failure")
            failure = members.running[forgetful].failure
            assert failure.endswith("To take part again")
            members.start(leader)
            await members.stop(forgetful)
            await members.wait_for_leader()
            assert await members.get(away, "precious") == "42"

    asyncio.run(go())


def test_two_members_with_lost_disks_do_not_start_a_new_cluster(tmp_path: Path) -> None:
    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            leader = await members.wait_for_leader()
            await members.put(leader, "precious", "42")
            lost = [number for number in members.numbers if number != leader]
            await members.stop(*members.numbers)
            for number in lost:
                members.wipe(number)
            members.start(*lost)
            await asyncio.sleep(0.2)
            members.start(leader)
            for number in lost:
                await members.until(
                    lambda number=number: members.running[number].failure, "it reports the failure"
                )
            survivor = members.running[leader].node.members[1]
            assert not members.running[leader].failure
            assert survivor.strategy.audit().last > 1, "the third member's log is intact"

    asyncio.run(go())


@pytest.mark.integration
def test_restored_copy_waits_for_the_only_member_that_knows_it_is_stale(tmp_path: Path) -> None:
    """The copy and the write happen while the third member is down, so only the stopped leader
    knows of them.
    """

    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            leader = await members.wait_for_leader()
            away, forgetful = (number for number in members.numbers if number != leader)
            await members.stop(away)
            await members.stop(forgetful)
            members.copy(forgetful)
            members.start(forgetful)
            await members.put(leader, "precious", "42")
            await members.stop(forgetful, leader)
            members.restore_copy(forgetful)
            members.start(away, forgetful)
            patient = members.running[forgetful]
            await members.until(lambda: patient.admission.awaited == (leader,), "it waits for one only")
            await members.until(lambda: "was copied or restored" in patient.absence, "it says so")
            members.start(leader)
            await members.until(lambda: patient.failure, "it reports the failure")
            assert await members.get(away, "precious") == "42"

    asyncio.run(go())


@pytest.mark.integration
@pytest.mark.parametrize("algorithm", ["paxos", "zab", "raft", "pbft"])
def test_all_members_restart_from_copies_of_their_current_state(tmp_path: Path, algorithm: str) -> None:
    """As after a move to larger disks: no state was lost."""

    async def go() -> None:
        async with InProcessCluster(tmp_path, algorithm) as members:
            members.start()
            await members.put(await members.wait_for_leader(), "precious", "42")
            await members.stop(*members.numbers)
            for number in members.numbers:
                members.copy(number)
                members.restore_copy(number)
            members.start()
            assert await members.get(await members.wait_for_leader(), "precious") == "42"

    asyncio.run(go())


def test_number_of_a_removed_member_cannot_be_reused(tmp_path: Path) -> None:
    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            leader = await members.wait_for_leader()
            removed = next(number for number in members.numbers if number != leader)
            await members.remove(removed)
            await members.until(lambda: members.running[removed].failure, "it reports the failure")
            assert (
                members.running[removed].failure
                == f"member {removed} was removed from the cluster. Taken out"
            )
            await members.stop(removed)
            members.start(removed)  # with its old state
            await members.until(lambda: members.running[removed].failure, "it is notified again")
            await members.stop(removed)
            members.wipe(removed)
            members.start(removed, is_joining=True)
            await members.until(lambda: members.running[removed].failure, "the number was used")
            assert "has forgotten what it promised" in members.running[removed].failure

    asyncio.run(go())
