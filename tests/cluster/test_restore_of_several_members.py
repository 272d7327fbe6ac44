"""Members that are restored together agree on revisions that no earlier history has used."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.embedded.initialise import initialise_member
from gateway.cluster.keyvalue.store import RESTORE_SKIP, Store
from gateway.cluster.membership.releases import MemberReleases, local_release
from gateway.cluster.restored_applications import keep_access
from gateway.cluster.server import restore_skip
from gateway.cluster.server.restore_skip import RestoreSkip
from gateway.cluster.server.snapshots import decode_snapshot, encode_snapshot
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.commands import Put, Request
from gateway.cluster.wire.releases import Release
from tests.cluster.embedded.cluster_site import site
from tests.cluster.in_process_cluster import GROUP, InProcessCluster

pytestmark = pytest.mark.timeout(300)


def each_of(*others: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(
        "algorithm", ["raft", *[pytest.param(name, marks=pytest.mark.long) for name in others]]
    )


class Cluster(InProcessCluster):
    """Members whose state directories the gateway's commands create."""

    def state_dir(self, number: int) -> Path:
        return self.folder / f"state{number}" / "cluster"

    def initialise(self, snapshot: Path | None = None) -> None:
        addresses = ", ".join(f'{number}: "127.0.0.1:{7400 + number}"' for number in self.numbers)
        for number in self.numbers:
            config = site(self.folder / f"site{number}", member=number, members=f"{{{addresses}}}")
            initialise_member(config, self.state_dir(number).parent, is_joining=False, snapshot=snapshot)

    def stores(self) -> list[Store]:
        return [member.member(GROUP).store for member in self.running.values()]

    async def write(self, value: str) -> int:
        """Start all members, write through a follower, and return the revision that all of them store."""
        self.start()
        leader = await self.wait_for_leader()
        await self.put(max(set(self.numbers) - {leader}), "recipe", value)
        assert {await self.get(number, "recipe") for number in self.numbers} == {value}
        [revision] = {store.get(b"recipe").changed for store in self.stores()}
        return revision

    def rejects_watch_from(self, revision: int) -> bool:
        """Return whether the revision is compacted or in the future, which both end a watch."""
        return all(
            revision > store.revision or store.changes_after(revision) is None for store in self.stores()
        )


@pytest.fixture
def file(tmp_path: Path) -> Path:
    store, file = Store(), tmp_path / "store.snapshot"
    store.apply(1, Request(1, Put(b"recipe", b"saved")))
    file.write_bytes(encode_snapshot(Snapshot(1, 1, Members((1, 2, 3))), store.encode()))
    return file


def test_no_skip_is_proposed_while_a_member_may_be_unable_to_apply_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    skip, members, releases = RestoreSkip(7), Members((1, 2, 3)), MemberReleases()
    releases.by_member.update({2: local_release(), 4: Release("0.5.0", 2)})
    assert skip.entry(members, releases)
    assert not skip.entry(Members((1, 2, 4)), releases)
    monkeypatch.setattr(restore_skip, "is_on_probation", lambda: True)
    assert not skip.entry(members, releases)


@pytest.mark.long
@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab", "pbft"])
def test_the_skip_needs_no_write_and_is_saved_in_a_snapshot(
    tmp_path: Path, file: Path, algorithm: str
) -> None:
    def has_saved_skip(member: ClusterMember) -> bool:
        return (
            Store.decode(decode_snapshot(member.node.snapshots.newest(GROUP))[1]).revision > 2 * RESTORE_SKIP
        )

    async def main() -> None:
        async with Cluster(tmp_path, algorithm) as members:
            members.initialise(file)
            members.start()
            await members.wait_for_leader()
            await members.until(lambda: all(map(has_saved_skip, members.running.values())), "saved")

    asyncio.run(main())


@each_of("paxos", "zab", "pbft")
def test_one_snapshot_restored_twice(tmp_path: Path, file: Path, algorithm: str) -> None:
    async def main() -> None:
        async with Cluster(tmp_path, algorithm) as members:
            members.initialise(file)
            lost = await members.write("lost")
            await members.stop(*members.numbers)
            for number in members.numbers:
                members.wipe(number)
            members.initialise(file)
            revision = await members.write("newer")
            assert revision != lost
            assert members.rejects_watch_from(lost)
            await members.stop(*members.numbers)
            assert await members.write("after a restart") - revision < 100

    asyncio.run(main())


@each_of("paxos", "zab")
def test_all_members_restored_from_their_backups(tmp_path: Path, algorithm: str) -> None:
    async def main() -> None:
        async with Cluster(tmp_path, algorithm) as members:
            members.initialise()
            await members.write("saved")
            await members.stop(*members.numbers)
            for number in members.numbers:
                members.copy(number)
            revisions = [await members.write("lost")]
            for _ in range(2):
                await members.stop(*members.numbers)
                for number in members.numbers:
                    members.restore_copy(number)
                    assert not list(keep_access({"cluster": members.state_dir(number)}, tmp_path))
                revision = await members.write("newer")
                assert revision not in revisions
                assert all(map(members.rejects_watch_from, revisions))
                revisions.append(revision)

    asyncio.run(main())
