"""A member catches up by a snapshot that is sent in several parts."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.cluster.membership.state_loss import create_runs_file
from gateway.cluster.wire.sessions import PART_BYTES
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.in_process_cluster import GROUP, InProcessCluster
from tests.cluster.restore_rig import rejoin, restore, run_cluster, until_led, until_out

LARGE = {f"large/{number}": str(number) * (PART_BYTES // 2) for number in range(8)}
LONG = [pytest.param(name, marks=pytest.mark.long) for name in ("paxos", "zab")]


async def has_large_keys(members: InProcessCluster, number: int) -> bool:
    return all([await members.get(number, key) == value for key, value in LARGE.items()])


@pytest.mark.parametrize("algorithm", ["raft", *LONG])
def test_a_second_member_joins_a_restored_one(tmp_path: Path, algorithm: str) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path, algorithm, count=2) as members:
            restore(members, 1, voters=(1,), more=LARGE)
            members.start(1)
            await until_led(members, 1)
            members.state_dir(2).mkdir()
            create_runs_file(RealFileSystem(), members.state_dir(2), origin=None)
            members.start(2, is_joining=True)
            await until_led(members, 1, 2)
            assert await has_large_keys(members, 2)
            await members.put(2, "recipe", "after")

    asyncio.run(run())


@pytest.mark.integration
@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_an_old_member_joins_a_restored_majority(tmp_path: Path, algorithm: str) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path, algorithm) as members:
            await run_cluster(members)
            await members.stop(1, 2)
            restore(members, 1, 2, more=LARGE)
            members.start(1, 2)
            await until_out(members, 3)
            await until_led(members, 1, 2)
            await rejoin(members, 3)
            assert await has_large_keys(members, 3)
            await members.stop(1)
            await members.put(3, "recipe", "it votes")

    asyncio.run(run())


@pytest.mark.integration
@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_member_that_was_offline_catches_up(tmp_path: Path, algorithm: str) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path, algorithm) as members:
            await run_cluster(members)
            await members.stop(3)
            for key, value in LARGE.items():
                await members.put(1, key, value)
            for number in (1, 2):
                assert await has_large_keys(members, number)
                saved = asyncio.Event()
                assert members.running[number].member(GROUP).take_snapshot(saved.set)
                await members.until(saved.is_set, "the snapshot is saved")
            await members.stop(1, 2)  # after a restart, the log starts after the snapshot
            members.start()
            await members.wait_for_leader()
            assert await has_large_keys(members, 3)
            assert any(members.state_dir(3).rglob("*.snapshot"))

    asyncio.run(run())
