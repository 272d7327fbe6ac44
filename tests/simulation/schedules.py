"""Small deterministic scenarios, each of which exercises one decision of a complete member."""

from __future__ import annotations

from gateway.cluster.server.requests import RequestResult
from gateway.cluster.wire.commands import Check, Grant, Open, Operation, Outcome, Put, Transaction
from tests.cluster.consensus.invariants import InvariantViolationError
from tests.simulation.history import Call, Verdict, check_key
from tests.simulation.machine import MS, Machine
from tests.simulation.world import GROUP, World


def quiet(name: str) -> World:
    """Return three members with a leader. Durability is checked on every commit."""
    world = World(1)
    world.laws[GROUP].name = name
    world.looks_every = 1
    world.run(5000 * MS, until=world.leader)
    return world


def leading(world: World) -> Machine:
    leader = world.leader()
    assert leader is not None, "there is no leader"
    return world.machines[leader.node]


def send_request(world: World, operation: Operation, *, session: int = 0, serial: int = 0) -> Outcome:
    """Send a request to the leader and wait for the response."""
    machine = leading(world)
    responses: list[RequestResult] = []

    def do() -> None:
        assert machine.node is not None
        now_ns = machine.now_ns()
        member = machine.node.members[GROUP]
        member.submit(
            operation, responses.append, now_ns, until_ns=now_ns + 2000 * MS, session=session, serial=serial
        )

    machine.do(do)
    world.run(3000 * MS, until=lambda: responses)
    assert responses, "no answer"
    assert isinstance(responses[0], Outcome), responses
    return responses[0]


def take_snapshots(world: World) -> None:
    world.run(200 * MS)  # until all members have applied all entries
    for machine in world.machines.values():
        assert machine.node is not None
        machine.do(machine.node.members[GROUP].take_snapshot)
    world.run(100 * MS)


def lose_power(world: World) -> None:
    for machine in world.machines.values():
        machine.crash()
    for machine in world.machines.values():
        machine.start()
    world.run(5000 * MS, until=world.leader)
    world.run(500 * MS)


def retries_after_snapshot() -> None:
    """A client retries a request after all members have restarted from a snapshot."""
    world = quiet("asked again")
    session = send_request(world, Open()).revision
    create = Transaction((Check(b"k", revision=0),), (Put(b"k", b"1"),))
    start_ns = world.now_ns
    send_request(world, create, session=session, serial=1)
    take_snapshots(world)
    lose_power(world)
    response = send_request(world, create, session=session, serial=1)
    call = Call(1, b"k", start_ns, world.now_ns, b"1", is_conditional=True, is_done=response.is_done)
    if check_key([call]) is not Verdict.OK:
        raise InvariantViolationError(
            f"nobody else writes the key, and a client hears that it was there: {response}"
        )


def starts_from_a_snapshot() -> None:
    """One member restarts from a snapshot and must stay in sync with the others."""
    world = quiet("from a snapshot")
    for number in range(5):
        send_request(world, Put(b"k", b"%d" % number))
    take_snapshots(world)
    follower = next(machine for machine in world.machines.values() if machine is not leading(world))
    follower.crash()
    follower.start()
    send_request(world, Put(b"k", b"last"))
    world.run(500 * MS)


def writes_and_loses_power() -> None:
    world = quiet("power")
    send_request(world, Put(b"k", b"1"))
    lose_power(world)
    send_request(world, Put(b"k", b"2"))


def is_killed_between_write_and_sync() -> None:
    """One follower is cut off; the other writes, is killed before the sync, and restarts."""
    world = quiet("killed")
    # otherwise startup truncates the preallocated space, which syncs everything
    for machine in world.machines.values():
        machine.disk.can_reserve = False
    for number in range(10):
        send_request(world, Put(b"k", b"%d" % number))
    world.run(500 * MS)
    leader = leading(world).number
    follower, deaf = (machine for machine in world.machines.values() if machine.number != leader)
    world.cut = {(leader, deaf.number), (deaf.number, leader), (deaf.number, follower.number)}
    follower.dies_alone = True
    follower.disk.crash_on = "sync"
    machine = world.machines[leader]

    def put() -> None:
        assert machine.node is not None
        now_ns = machine.now_ns()
        machine.node.members[GROUP].submit(
            Put(b"k", b"2"), lambda _: None, now_ns, until_ns=now_ns + 2000 * MS
        )

    machine.do(put)
    world.run(200 * MS, until=lambda: follower.node is None)
    follower.start()
    world.run(200 * MS)


def lets_a_lease_run_out() -> None:
    """The key of an expired lease is deleted at the same entry on every member."""
    world = quiet("lease")
    lease = send_request(world, Grant(300)).revision
    send_request(world, Put(b"k", b"1", lease=lease))
    for number in range(10):
        world.run(50 * MS)
        send_request(world, Put(b"other", b"%d" % number))
    world.run(500 * MS)


SCHEDULES = (
    retries_after_snapshot,
    starts_from_a_snapshot,
    writes_and_loses_power,
    is_killed_between_write_and_sync,
    lets_a_lease_run_out,
)
