"""A complete member responds promptly to every request, with any leader and algorithm."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
import pytest

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import ENCODER, Reply, Request
from gateway.cluster.consensus.strategy import NOBODY, Members, Snapshot
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.byzantine_member import CommandResult
from gateway.cluster.server.requests import RequestResult, UnknownOutcome
from gateway.cluster.server.snapshots import encode_snapshot
from gateway.cluster.wire.commands import Grant, Outcome, Put
from tests.cluster.consensus.pbft.pbft_group import CLIENT
from tests.simulation.liars import ToyKeys
from tests.simulation.machine import MS, Machine
from tests.simulation.member_clients import doubting, member_of
from tests.simulation.schedules import leading, quiet, send_request
from tests.simulation.world import GROUP, World


@pytest.fixture(params=[quiet, doubting], ids=["trusting", "doubting"])
def world(request: pytest.FixtureRequest) -> World:
    make_world: Callable[[str], World] = request.param
    return make_world("answers")


def put(machine: Machine, *, for_ms: int = 60_000) -> list[RequestResult]:
    """Send a write without waiting for the response."""
    responses: list[RequestResult] = []
    now_ns = machine.now_ns()
    machine.do(
        lambda: member_of(machine).submit(
            Put(b"k", b"1"), responses.append, now_ns, until_ns=now_ns + for_ms * MS
        )
    )
    machine.wake()
    return responses


def test_keys_are_deleted_when_their_lease_expires(world: World) -> None:
    lease = send_request(world, Grant(1000)).revision
    send_request(world, Put(b"k", b"1", lease=lease))
    world.run(800 * MS)
    assert member_of(leading(world)).store.get(b"k") is not None
    world.run(2000 * MS)
    assert [member_of(machine).store.get(b"k") for machine in world.machines.values()] == [None] * len(
        world.machines
    )


def test_pending_request_fails_as_soon_as_a_new_leader_is_elected() -> None:
    world = quiet("gone")
    send_request(world, Put(b"k", b"0"))
    old_leader = leading(world)
    others = [machine for machine in world.machines.values() if machine is not old_leader]
    old_leader.crash()
    waiting = [put(machine) for machine in others]
    world.run(3000 * MS)
    assert waiting == [[UnknownOutcome(f"member {old_leader.number} is no longer the leader")]] * 2


def test_pbft_accepts_requests_without_a_leader() -> None:
    world = doubting("")
    send_request(world, Put(b"k", b"0"))
    for machine in world.machines.values():
        machine.do(lambda: member_of(machine).strategy._era.start_view_change(2))  # noqa: B023 - now
        machine.pump()
        assert member_of(machine).leader == NOBODY
    responses = put(machine)
    world.run(1000 * MS)
    assert isinstance(responses[0], Outcome)
    others = [put(peer) for peer in world.machines.values()]
    world.run(300 * MS)
    assert all(isinstance(responses[0], Outcome) for responses in others), "each hands it in itself"


def test_snapshot_exists_when_its_callback_runs(world: World) -> None:
    send_request(world, Put(b"k", b"1"))
    machine = leading(world)
    snapshots: list[bytes | None] = []
    node = machine.node
    assert node is not None
    machine.do(
        lambda: member_of(machine).take_snapshot(lambda: snapshots.append(node.snapshots.newest(GROUP)))
    )
    world.run(1000 * MS)
    assert len(snapshots) == 1
    assert snapshots[0] is not None


def test_read_completes_after_earlier_writes_are_applied(world: World) -> None:
    send_request(world, Put(b"k", b"1"))
    responses: list[object] = []
    for machine in world.machines.values():
        member, now_ns = member_of(machine), machine.now_ns()
        machine.do(
            lambda: member.read(  # noqa: B023 - now
                lambda answer: responses.append((answer, member.store.get(b"k") is not None)),  # noqa: B023
                now_ns,  # noqa: B023
                until_ns=now_ns + 2000 * MS,  # noqa: B023
            )
        )
        machine.wake()
        world.run(1000 * MS)
    assert responses == [(None, True)] * len(world.machines)


def test_unattested_snapshot_is_not_installed() -> None:
    world = doubting("")
    send_request(world, Put(b"k", b"1"))
    machine = leading(world)
    lie = encode_snapshot(Snapshot(99, 0, Members((1, 2, 3, 4))), Store().encode())
    machine.do(lambda: member_of(machine).receive_snapshot(2, 9, lie, machine.now_ns(), lambda: None))
    world.run(500 * MS)
    assert member_of(machine).store.applied_index < 99


def test_restarted_member_announces_its_checkpoint() -> None:
    """Others may be waiting for its checkpoint, and it can send its state repeatedly."""
    world = doubting("")
    send_request(world, Put(b"k", b"1"))
    machine = leading(world)
    machine.do(member_of(machine).take_snapshot)
    world.run(500 * MS)
    machine.crash()
    machine.start()
    era = member_of(machine).strategy._era  # type: ignore[attr-defined]  # specific to this algorithm
    assert len(era.checkpoints.for_member(machine.number, 0)) == 1
    for _ in range(2):
        machine.do(lambda: era.stable_checkpoints.send_snapshot(2, 0))
        machine.pump()
        assert not era.stable_checkpoints._sending


def test_signed_request_gets_a_reply_from_every_member() -> None:
    world = doubting("")
    keys = ToyKeys(CLIENT, world.algorithm.made)  # type: ignore[attr-defined]  # it is a toy
    request = sign_message(Request(CLIENT, 1, (ENCODER.encode(Put(b"k", b"1")),)), keys)
    responses: list[bytes | str] = []
    for machine in world.machines.values():
        doubts = member_of(machine).byzantine
        assert doubts is not None
        # now
        machine.do(lambda: doubts.submit(ENCODER.encode(request), responses.append, machine.now_ns()))  # noqa: B023
        machine.wake()
    world.run(2000 * MS)
    replies = [
        msgspec.msgpack.decode(response, type=Reply) for response in responses if isinstance(response, bytes)
    ]
    assert {reply.member for reply in replies} == set(world.machines)
    results = {msgspec.msgpack.decode(reply.result, type=CommandResult) for reply in replies}
    assert [result.outcome.count for result in results] == [1]


def test_pbft_members_take_identical_snapshots() -> None:
    world = doubting("")
    send_request(world, Put(b"k", b"1"))
    machine = leading(world)
    machine.do(member_of(machine).take_snapshot)
    world.run(1000 * MS)
    saved = {peer.node.snapshots.newest(GROUP) for peer in world.machines.values() if peer.node is not None}
    assert len(saved) == 1
    assert None not in saved
