"""Restored members form a new cluster alongside old ones, and stale copies do not affect a
healthy cluster.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.membership.state_loss import StateLossCheck, create_runs_file
from gateway.cluster.wire.frames import VERSION, Hello
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.in_process_cluster import InProcessCluster
from tests.cluster.restore_rig import rejoin, restore, run_cluster, until_led, until_out

pytestmark = pytest.mark.slow

ALGORITHMS = ["raft", *(pytest.param(name, marks=pytest.mark.long) for name in ("paxos", "zab", "pbft"))]


@pytest.mark.parametrize("algorithm", ALGORITHMS)
@pytest.mark.parametrize("is_second_restore", [False, True])
def test_a_restored_majority_forms_the_cluster_and_the_old_member_can_join(
    tmp_path: Path, algorithm: str, is_second_restore: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path, algorithm) as members:
            *restored, old = members.numbers
            if is_second_restore:
                restore(members, *members.numbers)
            await run_cluster(members)
            await members.stop(*restored)
            restore(members, *restored)
            members.start(*restored)
            await until_out(members, old)
            await until_led(members, *restored)
            assert await members.get(1, "recipe") == "saved"
            await members.put(2, "recipe", "after")
            assert "this gateway is out of the cluster" in caplog.text

            await rejoin(members, old)
            assert await members.get(old, "recipe") == "after"
            await members.stop(1)
            await members.put(old, "recipe", "it votes")

    asyncio.run(run())


@pytest.mark.integration
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_one_restored_member_is_out_until_the_others_are_restored_too(tmp_path: Path, algorithm: str) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path, algorithm) as members:
            await run_cluster(members)
            await members.stop(1)
            restore(members, 1)
            members.start(1)
            await until_out(members, 1)
            await members.put(2, "other", "the cluster continues")
            assert await members.get(3, "recipe") == "newer"

            *others, old = members.numbers[1:]
            await members.stop(*others)
            restore(members, *others)
            members.start(*others)
            await until_led(members, 1, *others)
            assert await members.get(1, "recipe") == "saved"
            await until_out(members, old)

    asyncio.run(run())


@pytest.mark.integration
def test_an_old_member_that_the_new_configuration_omits_learns_that_it_is_out(tmp_path: Path) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path) as members:
            await run_cluster(members)
            await members.stop(1, 2)
            restore(members, 1, 2, voters=(1, 2))
            del members.addresses[3]
            members.start(1, 2)
            await until_out(members, 3)
            await until_led(members, 1, 2)

    asyncio.run(run())


@pytest.mark.integration
def test_one_of_two_old_members_joins_while_the_other_still_runs(tmp_path: Path) -> None:
    async def run() -> None:
        async with InProcessCluster(tmp_path, count=5) as members:
            await run_cluster(members)
            await members.stop(1, 2, 3)
            restore(members, 1, 2, 3)
            members.start(1, 2, 3)
            await until_out(members, 4)
            await until_out(members, 5)
            await rejoin(members, 4)
            assert await members.get(4, "recipe") == "saved"

    asyncio.run(run())


@pytest.mark.integration
def test_restored_copies_at_other_addresses_do_not_oust_a_healthy_cluster(tmp_path: Path) -> None:
    async def run() -> None:
        (tmp_path / "lab").mkdir()
        async with InProcessCluster(tmp_path) as members, InProcessCluster(tmp_path / "lab") as lab:
            await run_cluster(members)
            lab.addresses[3] = members.addresses[3]
            restore(lab, 1, 2)
            lab.start(1, 2)
            await lab.until(
                lambda: all(3 in copy.peers.rejections() for copy in lab.running.values()), "refused"
            )
            await members.put(3, "other", "the cluster continues")
            assert await members.get(3, "recipe") == "newer"

    asyncio.run(run())


def start_run(folder: Path, run: int, *, origin: str | None = "") -> StateLossCheck:
    folder.mkdir(exist_ok=True)
    create_runs_file(RealFileSystem(), folder, origin=origin)
    memory = StateLossCheck(RealFileSystem(), folder)
    memory.record_run(0, run)
    return memory


HELLO = Hello(VERSION, "plant", 3, 1)


def test_copy_that_only_sends_a_hello_is_not_recorded(tmp_path: Path) -> None:
    away = start_run(tmp_path / "away", 1)
    original, copy = (
        start_run(tmp_path / "original", 2).complete_hello(HELLO),
        start_run(tmp_path / "copy", 3).complete_hello(HELLO),
    )
    assert not away.check_peer(copy)
    assert not away.check_peer(original)
    assert away.record_log_length(original, 5)
    assert not away.record_log_length(copy, 5)
    assert away.check_peer(copy)


def test_a_member_stays_in_its_restored_cluster_after_a_rollback(tmp_path: Path) -> None:
    local, other = start_run(tmp_path / "1", 1, origin="file"), start_run(tmp_path / "3", 2, origin="file")
    hello = other.complete_hello(HELLO)
    assert local.record_log_length(hello, 0)
    for origin in (None, ""):  # the older release, then this one with the file that the older one wrote
        assert not local.check_origin(msgspec.structs.replace(hello, origin=origin, restore=0))


def test_members_restored_from_different_files_reject_each_other(tmp_path: Path) -> None:
    local, other = (
        start_run(tmp_path / "1", 1, origin="monday"),
        start_run(tmp_path / "3", 2, origin="friday"),
    )
    assert "another cluster" in local.check_origin(other.complete_hello(HELLO))
