"""Members announce their releases, and nothing is used before all of them support it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.aio.host.software_version import software_version
from gateway.cluster.membership.releases import MemberReleases
from gateway.cluster.membership.state_loss import StateLossCheck
from gateway.cluster.server.requests import Rejection, RequestResult
from gateway.cluster.wire.commands import Check, Delete, Operation, Outcome, Put, Revoke, Transaction
from gateway.cluster.wire.frames import FrameReader
from gateway.cluster.wire.releases import Release
from gateway.core.formats import FORMATS
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.in_process_cluster import GROUP, InProcessCluster
from tests.simulation.machine import MS
from tests.simulation.world import World


def frame(*fields: object) -> object:
    body = msgspec.msgpack.encode(fields)
    return FrameReader().read(len(body).to_bytes(4) + body)[0]


# The `Welcome` of each release, from its `wire/frames.py`, with the version shown and whether it is too old.
WELCOMES = [
    ((2, "", 0), "0.4.0 or earlier", True),
    ((2, "", 0, False), "0.4.0 or earlier", True),
    ((2, "", 0, False, True, ["0.5.0", 2, True]), "0.5.0", True),
    ((2, "", 0, False, True, ["0.6.0", 2, True]), "0.6.0", False),
    ((2, "", 0, False, True, ["0.10.0.dev0", 7, True, "a later field"]), "0.10.0.dev0", False),
    ((2, "", 0, False, True, ["source", 2]), "source", False),
]


def test_the_last_handshake_decides_whether_a_member_is_too_old() -> None:
    releases = MemberReleases()
    assert not releases.is_too_old(2)
    for fields, version, is_too_old in (*WELCOMES, *reversed(WELCOMES)):
        releases.on_welcome(2, frame(*fields))
        assert (releases.of(2).version, releases.is_too_old(2)) == (version, is_too_old)


def test_a_future_operation_needs_an_announcement_from_every_member() -> None:
    releases = MemberReleases()
    releases.by_member.update({2: Release("9.0.0", 3), 3: Release("0.6.0", 2)})
    assert releases.store_error(2, [2, 3, 4]) == releases.store_error(3, [2]) == ""
    assert "member 3 (version 0.6.0) and member 4 (version unknown):" in releases.store_error(3, [2, 3, 4])


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_an_operation_that_a_member_would_misread_is_rejected_but_removals_are_not(
    is_forwarded: bool,
) -> None:
    world = World(1)
    world.run(5000 * MS, until=world.leader)
    world.run(500 * MS)
    leader = world.leader()
    assert leader is not None
    follower, old = sorted(world.machines.keys() - {leader.node})
    machine = world.machines[follower if is_forwarded else leader.node]

    def submit(operation: Operation) -> RequestResult:
        results: list[RequestResult] = []
        assert machine.node is not None
        now_ns = machine.now_ns()
        machine.node.members[GROUP].submit(operation, results.append, now_ns, until_ns=now_ns + 1000 * MS)
        machine.wake()
        world.run(1000 * MS, until=lambda: results)
        return results[0]

    leader.releases.by_member[old] = Release("1.0.0", 1)
    conditional = Transaction((), (Put(b"k", b"v"),), then_needs=(Check(b"k", 0),))
    result = submit(conditional)
    assert isinstance(result, Rejection)
    assert f"not supported by member {old} (version 1.0.0)" in result.reason
    for removal in (Delete(b"k"), Revoke(1), Transaction((Check(b"app", 0),), (Put(b"app", b"revoked"),))):
        assert isinstance(submit(removal), Outcome)
    leader.releases.by_member[old] = Release("0.6.0", 2)
    assert isinstance(submit(conditional), Outcome)


@pytest.mark.integration
def test_real_members_announce_their_releases_and_remember_them(tmp_path: Path) -> None:
    expected = dict.fromkeys((2, 3), Release(software_version(), FORMATS["store"].newest))

    async def go() -> None:
        async with InProcessCluster(tmp_path) as members:
            members.start()
            await members.wait_for_leader()
            releases = members.running[1].member(GROUP).releases
            await members.until(lambda: releases.by_member == expected, "both announcements")

    asyncio.run(go())
    restarted = StateLossCheck(RealFileSystem(), tmp_path / "m1")
    restarted.record_run(1 << 30, 7)
    assert restarted.releases.by_member == expected
