"""What goes wrong with simulated members: each fault is a function of the world."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import Members, NodeId, Transfer
from gateway.cluster.log import GroupId
from gateway.disk.segment import Scanner, parse_name
from tests.simulation.machine import MS, Machine
from tests.simulation.world import GROUP, World

DRIFT = 0.05  # `Settings.drift_ppm`
MACHINES_MAX = 6


def some_machine(world: World) -> Machine:
    """Rather often the one that leads: that is where most can go wrong."""
    leader = world.leader()
    if leader is not None and world.chance.random() < 0.4:
        return world.machines[leader.node]
    return world.machines[world.chance.choice(sorted(world.machines))]


def power_cut(world: World) -> None:
    some_machine(world).crash()


def cut_in_the_middle(world: World) -> None:
    """Between any two steps on the disk."""
    disk = some_machine(world).disk
    disk.crash_at = len(disk.operations) + world.chance.randrange(1, 15)


def cut_everywhere(world: World) -> None:
    """The site has no power."""
    for machine in world.machines.values():
        machine.crash()


def kill(world: World) -> None:
    """The program alone: the disk goes on, and has not synced everything that can be read."""
    machine = some_machine(world)
    machine.dies_alone = True
    machine.disk.crash_at = len(machine.disk.operations) + world.chance.randrange(1, 15)


def stop(world: World) -> None:
    some_machine(world).stop()


def go_on(world: World) -> None:
    for machine in world.machines.values():
        machine.go_on()


def bend_clock(world: World) -> None:
    """As far as the settings allow."""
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
    """Each way on its own."""
    numbers, share = sorted(world.machines), world.chance.choice((0.2, 0.5))
    world.cut = {(a, b) for a in numbers for b in numbers if a != b and world.chance.random() < share}


def split(world: World) -> None:
    """Two halves that do not hear each other."""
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
    """One sync fails: the member must stop, and what it wrote since may be gone."""
    some_machine(world).disk.sync_error = errno.EIO


def full_disk(world: World) -> None:
    some_machine(world).disk.room = world.chance.randrange(2000)


def snapshot(world: World) -> None:
    machine = some_machine(world)
    if machine.node is not None:
        member = machine.node.members[GROUP]
        if member.store.applied:
            machine.do(member.take_snapshot)


def ask_leader(world: World, group: GroupId, change: Members | Transfer) -> None:
    """What an operator does."""
    leader = world.leader(group)
    if leader is None:
        return
    machine = world.machines[leader.node]

    def ask() -> None:
        now_ns = machine.now_ns()
        leader.change(change, lambda answer: None, now_ns, until_ns=now_ns + 1000 * MS)

    machine.do(ask)


def transfer(world: World) -> None:
    group = world.chance.choice(sorted(world.groups))
    ask_leader(world, group, Transfer(world.chance.choice(sorted(world.machines))))


def add(world: World) -> None:
    """A new computer asks to be taken in: it learns, and then votes."""
    present = [machine for machine in world.machines.values() if not machine.is_gone]
    if len(present) < MACHINES_MAX:
        number = max(world.machines) + 1
        world.machines[number] = machine = Machine(world, number, is_joining=True)
        machine.start()


def remove(world: World) -> None:
    """One that lost what it had promised must go; another one may."""
    for group, laws in world.laws.items():
        members = laws.members or world.groups[group]
        lost = [number for number in members.voters if world.machines[number].lost]
        spare = [number for number in members.voters if number not in world.groups[group].voters]
        if lost or (spare and len(members.voters) > len(world.groups[group].voters)):
            leaves = world.chance.choice(lost or spare)
            world.machines[leaves].is_leaving = True
            ask_leader(world, group, without(members, leaves))


def without(members: Members, node: NodeId) -> Members:
    return msgspec.structs.replace(
        members,
        outgoing=(),
        voters=tuple(one for one in members.voters if one != node),
        learners=tuple(one for one in members.learners if one != node),
        witnesses=tuple(one for one in members.witnesses if one != node),
    )


def switch_off_removed(world: World) -> None:
    """Once it is decided everywhere that it is no member, it is switched off, soon or late."""
    for machine in world.machines.values():
        known = [laws.members for laws in world.laws.values()]
        if machine.is_leaving and all(
            members is not None and machine.number not in quorum.everybody(members) for members in known
        ):
            machine.is_gone = True
            machine.kill()


def rot(world: World) -> None:
    """One bit of one disk turns, below something that was synced later. One machine of a run only."""
    machine = world.machines[min(world.machines)]
    if machine.was_spoiled or world.options.witnesses:  # a witness has nothing to refetch
        return
    machine.crash()
    logs = sorted(path for path in machine.disk.entries if path.suffix == ".log")
    places = [
        (path, at) for path in logs for at in range(64, last_write(machine, path, is_tail=path == logs[-1]))
    ]
    if places:
        machine.was_spoiled = True
        path, at = world.chance.choice(places)
        inode = machine.disk.entries[path]
        inode.content[at] ^= 1 << world.chance.randrange(8)
        inode.durable = bytes(inode.content)


def last_write(machine: Machine, path: Path, *, is_tail: bool) -> int:
    """Where it began: what stands there may be torn, and nobody could tell that from rot."""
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
"""How often each comes, beside the others."""
