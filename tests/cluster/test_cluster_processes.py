"""Real gateways with mutual TLS under faults. What their clients observe must be linearisable."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path

import pytest

from tests.cluster.fault_injection import RECOVERY_S, FaultInjector
from tests.cluster.member_rig import put
from tests.cluster.members import Members
from tests.cluster.networks import network
from tests.cluster.workload import Workload
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(240)]


@pytest.mark.never_repeated
def test_no_acknowledged_write_is_lost_under_kills_freezes_and_partitions(
    tmp_path: Path, background: Background
) -> None:
    site = FaultInjector(tmp_path, background, seed=1)
    try:
        site.run(30)
        report = site.end()
        print(report)
        assert not site.users.faults, report
        assert site.users.answered > 100, report
        assert len(site.counts) >= 4, report
    finally:
        site.members.stop()
    no_tracebacks(site.members.gateways.values())


@pytest.mark.long
@pytest.mark.never_repeated
def test_five_members_survive_partitions_and_packet_loss(tmp_path: Path, background: Background) -> None:
    with network(range(1, 6)) as net:
        members = Members(
            tmp_path, 5, hosts={number: net.host(number) for number in net.numbers}, before=net.command_prefix
        )
        try:
            members.start_all()
            net.enter(background)
            users = Workload(background, members.client, seed=2)
            users.await_progress(within_s=RECOVERY_S)

            leader = members.leader()
            other = next(number for number in net.numbers if number != leader)
            net.partition({leader, other})
            until(lambda: new_leader(members) not in {None, leader, other}, "another leader among the three")
            users.await_progress(within_s=RECOVERY_S)
            net.heal()

            leader = members.leader()
            net.drop_from(leader, *(number for number in net.numbers if number != leader))
            until(lambda: new_leader(members) not in {None, leader}, "a leader that hears the others")
            users.await_progress(within_s=RECOVERY_S)
            net.heal()

            for number in net.numbers:
                net.lose(number, 0.05)
            users.await_progress(within_s=RECOVERY_S)
            net.heal()

            users.end()
            assert not users.faults, users.faults
        finally:
            members.stop()
    no_tracebacks(members.gateways.values())


def new_leader(members: Members) -> int | None:
    """Return the leader of the newest term, if that member also reports itself as the leader."""
    views = [members.view(number) for number in members.numbers]
    newest = max(views, key=lambda view: int(view.get("term", 0)))
    leader = newest.get("leader")
    return leader if leader and members.view(leader).get("state") == "leader" else None


@pytest.mark.never_repeated
def test_leader_with_a_full_disk_steps_down_and_later_catches_up(
    tmp_path: Path, background: Background, small_disk: Path
) -> None:
    members = Members(tmp_path)
    try:
        members.gateways[1].state.mkdir()
        (members.gateways[1].state / "cluster").symlink_to(small_disk)
        members.start_all()
        members.make_leader(1)
        users = Workload(background, members.client, seed=3)
        users.await_progress(within_s=RECOVERY_S)
        fill(small_disk)
        for _ in range(3):  # more than the log has preallocated
            asyncio.run(put(members, b"large", bytes(500_000)))
        until(lambda: members.leader() != 1, "another member leads")
        users.await_progress(within_s=RECOVERY_S)
        (small_disk / "ballast").unlink()
        # Member 2 is queried first, because the clients keep writing between the two queries.
        until(lambda: 0 < applied_index(members, 2) <= applied_index(members, 1), "member 1 caught up")
        users.end()
        assert not users.faults, users.faults
    finally:
        members.stop()


def applied_index(members: Members, number: int) -> int:
    """Return the index of the last entry that a member has applied."""
    return int(members.view(number).get("applied", 0))


def fill(disk: Path) -> None:
    """Fill the disk completely."""
    with suppress(OSError), (disk / "ballast").open("wb") as ballast:
        while True:
            ballast.write(b"x" * 65536)
            ballast.flush()
    with suppress(OSError), (disk / "ballast").open("ab", buffering=0) as ballast:
        while True:
            ballast.write(b"x" * 512)
