"""Restore simulated cluster members from a backup and run them."""

from __future__ import annotations

import pytest

from gateway.cluster.consensus.strategy import NOBODY, Members, Snapshot
from gateway.cluster.embedded.initialise import _restore
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.membership.state_loss import create_runs_file
from gateway.cluster.server.snapshots import Snapshots, encode_snapshot
from gateway.cluster.wire.commands import Put, Request
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from tests.cluster.in_process_cluster import GROUP, InProcessCluster


def restore(
    members: InProcessCluster, *numbers: int, voters: tuple[int, ...] = (), more: dict[str, str] | None = None
) -> None:
    """Do what `gateway cluster restore` does, always with the same file."""
    store, file, filesystem = Store(), members.folder / "store.snapshot", RealFileSystem()
    for index, (key, value) in enumerate({"recipe": "saved", **(more or {})}.items(), 1):
        store.apply(index, Request(index, Put(key.encode(), value.encode())))
    file.write_bytes(
        encode_snapshot(Snapshot(store.applied_index, 1, Members(members.numbers)), store.encode())
    )
    for number in numbers:
        state_dir = members.state_dir(number)
        if state_dir.exists():
            members.wipe(number)
        state_dir.mkdir()
        snapshots = Snapshots(state_dir / "snapshots", filesystem)
        origin, min_revision = _restore(file, snapshots, voters or members.numbers)
        create_runs_file(filesystem, state_dir, origin=origin, min_revision=min_revision)


async def run_cluster(members: InProcessCluster) -> None:
    """Start all members, write a key, and wait until each has recorded all the others."""
    members.start()
    await members.put(await members.wait_for_leader(), "recipe", "newer")
    others = len(members.numbers) - 1
    await members.until(
        lambda: all(len(member.memory.to_save().seen) == others for member in members.running.values()),
        "all know each other",
    )


async def until_out(members: InProcessCluster, number: int) -> None:
    member = members.running[number]
    await members.until(lambda: "is out of the cluster" in member.absence, "it learns that it is out")
    with pytest.raises(GatewayError, match="is out of the cluster"):
        member.member(GROUP)


def leader_at(members: InProcessCluster, number: int) -> int:
    try:
        return members.running[number].member(GROUP).strategy.audit().leader
    except GatewayError:
        return NOBODY


async def until_led(members: InProcessCluster, *numbers: int) -> None:
    await members.until(lambda: all(leader_at(members, number) in numbers for number in numbers), "led")


async def rejoin(members: InProcessCluster, number: int) -> None:
    """Rejoin a member as the advice in its error message describes."""
    await members.stop(number)
    if members.algorithm == "pbft":  # `join` needs four others
        restore(members, number)
    else:
        members.wipe(number)
        members.state_dir(number).mkdir()
        create_runs_file(RealFileSystem(), members.state_dir(number), origin=None)
    members.start(number, is_joining=members.algorithm != "pbft")
    await members.until(lambda: leader_at(members, number), "it follows the new cluster")
