"""Faults to inject into a simulated cluster. Each is a function of the world."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import Members, NodeId, Transfer
from gateway.cluster.server.log import GroupId
from gateway.disk.segment import Scanner, parse_name
from tests.simulation.machine import MS, Machine
from tests.simulation.world import GROUP, World

DRIFT = 0.05  # `Settings.drift_ppm`
MACHINES_MAX = 6


def some_machine(world: World) -> Machine:
    """Choose a random machine, preferring the leader, where most can go wrong."""
    leader = world.leader()
    if leader is not None and world.chance.random() < 0.4:
        return world.machines[leader.node]
    return world.machines[world.chance.choice(sorted(world.machines))]


def power_cut(world: World) -> None:
    some_machine(world).crash()


def cut_in_the_middle(world: World) -> None:
    """Cut the power between two disk operations."""
    disk = some_machine(world).disk
    disk.crash_at = len(disk.operations) + world.chance.randrange(1, 15)


def cut_everywhere(world: World) -> None:
    """Cut the power of all machines."""
    for machine in world.machines.values():
        machine.crash()


def kill(world: World) -> None:
    """Kill only the process. Unsynced data remains readable on the disk."""
    machine = some_machine(world)
    machine.dies_alone = True
    machine.disk.crash_at = len(machine.disk.operations) + world.chance.randrange(1, 15)


def stop(world: World) -> None:
    some_machine(world).stop()


def go_on(world: World) -> None:
    for machine in world.machines.values():
        machine.go_on()


def bend_clock(world: World) -> None:
    """Change a clock's rate within the permitted drift."""
    some_machine(world).set_clock_rate(1 + world.chance.uniform(-DRIFT, DRIFT))


def switch_on(world: World) -> None:
    for machine in world.machines.values():
        if machine.node is None and not machine.lost and world.chance.random() < 0.7:
            machine.start()


def bad_network(world: World) -> None:
    chance, options = world.chance, world.options
    options.loss = chance.choice((0.0, 0.05, 0.3))
    options.duplicate = chance.choice((0.0, 0.2))
    options.delay_ms = chance.choice((2, 20, 400))


def partition(world: World) -> None:
    """Cut random links, each direction independently."""
    numbers, share = sorted(world.machines), world.chance.choice((0.2, 0.5))
    world.cut = {(a, b) for a in numbers for b in numbers if a != b and world.chance.random() < share}


def split(world: World) -> None:
    """Partition the network into two halves."""
    numbers = sorted(world.machines)
    half = set(world.chance.sample(numbers, len(numbers) // 2))
    world.cut = {(a, b) for a in numbers for b in numbers if (a in half) != (b in half)}


def good_network(world: World) -> None:
    world.cut = set()
    world.options.loss = world.options.duplicate = 0.0
    world.options.delay_ms = 5


def slow_disk(world: World) -> None:
    world.options.sync_ms = world.chance.choice((1, 50, 600))


def broken_disk(world: World) -> None:
    """Make one sync fail. The member must stop, and unsynced data may be lost."""
    some_machine(world).disk.sync_error = errno.EIO


def full_disk(world: World) -> None:
    some_machine(world).disk.room = world.chance.randrange(2000)


def snapshot(world: World) -> None:
    machine = some_machine(world)
    if machine.node is not None:
        member = machine.node.members[GROUP]
        if member.store.applied_index:
            machine.do(member.take_snapshot)


def request_from_leader(world: World, group: GroupId, change: Members | Transfer) -> None:
    """Request a membership change or leadership transfer, as an operator would."""
    leader = world.leader(group)
    if leader is None:
        return
    machine = world.machines[leader.node]

    def request() -> None:
        now_ns = machine.now_ns()
        leader.change(change, lambda answer: None, now_ns, until_ns=now_ns + 1000 * MS)

    machine.do(request)


def transfer(world: World) -> None:
    group = world.chance.choice(sorted(world.groups))
    request_from_leader(world, group, Transfer(world.chance.choice(sorted(world.machines))))


def add(world: World) -> None:
    """Start a new machine that joins as a learner and then becomes a voter."""
    present = [machine for machine in world.machines.values() if not machine.is_gone]
    if len(present) < MACHINES_MAX:
        number = max(world.machines) + 1
        world.machines[number] = machine = Machine(world, number, is_joining=True)
        machine.start()


def remove(world: World) -> None:
    """Remove a member that lost acknowledged state, or else a surplus member."""
    for group, laws in world.laws.items():
        members = laws.members or world.groups[group]
        lost = [number for number in members.voters if world.machines[number].lost]
        spare = [number for number in members.voters if number not in world.groups[group].voters]
        if lost or (spare and len(members.voters) > len(world.groups[group].voters)):
            leaves = world.chance.choice(lost or spare)
            world.machines[leaves].is_leaving = True
            request_from_leader(world, group, without(members, leaves))


def without(members: Members, node: NodeId) -> Members:
    return msgspec.structs.replace(
        members,
        outgoing=(),
        voters=tuple(member for member in members.voters if member != node),
        learners=tuple(member for member in members.learners if member != node),
        witnesses=tuple(member for member in members.witnesses if member != node),
    )


def switch_off_removed(world: World) -> None:
    """Switch off machines whose removal is committed in all groups."""
    for machine in world.machines.values():
        memberships = [laws.members for laws in world.laws.values()]
        if machine.is_leaving and all(
            members is not None and machine.number not in quorum.all_members(members)
            for members in memberships
        ):
            machine.is_gone = True
            machine.kill()


def rot(world: World) -> None:
    """Flip one bit before the last synced write. Only one machine per run is affected."""
    machine = world.machines[min(world.machines)]
    if machine.was_spoiled or world.options.witnesses:  # a witness has nothing to refetch
        return
    machine.crash()
    logs = sorted(path for path in machine.disk.entries if path.suffix == ".log")
    positions = [
        (path, at) for path in logs for at in range(64, last_write(machine, path, is_tail=path == logs[-1]))
    ]
    if positions:
        machine.was_spoiled = True
        path, at = world.chance.choice(positions)
        inode = machine.disk.entries[path]
        inode.content[at] ^= 1 << world.chance.randrange(8)
        inode.durable = bytes(inode.content)


def last_write(machine: Machine, path: Path, *, is_tail: bool) -> int:
    """Return the offset of the last write. Corruption after it is indistinguishable from a torn write."""
    file = machine.disk.open_read(path)
    if not is_tail:
        return file.size()
    _, salt = parse_name(path.name) or (0, 0)
    scanner = Scanner(file, name=path.name, salt=salt, after=(0, 0))
    while scanner.offset < file.size():
        scanner.read(file.size(), 1 << 20)
    return scanner.write_at


FAULTS: dict[Callable[[World], None], int] = {
    power_cut: 4,
    cut_in_the_middle: 4,
    cut_everywhere: 1,
    kill: 3,
    stop: 2,
    go_on: 8,
    bend_clock: 2,
    switch_on: 16,
    bad_network: 4,
    partition: 3,
    split: 3,
    good_network: 10,
    slow_disk: 3,
    broken_disk: 1,
    full_disk: 1,
    snapshot: 3,
    transfer: 2,
    add: 1,
    remove: 2,
    switch_off_removed: 3,
    rot: 1,
}
"""Relative frequency of each fault."""
