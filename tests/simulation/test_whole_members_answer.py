"""Whoever asks a whole member hears what became of it, soon, whoever leads and however members agree."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
import pytest

from gateway.cluster.byzantine_member import Told
from gateway.cluster.consensus.pbft.keys import signed
from gateway.cluster.consensus.pbft.messages import ENCODER, Reply, Request
from gateway.cluster.consensus.strategy import NOBODY, Members, Snapshot
from gateway.cluster.requests import Answer, Unknown
from gateway.cluster.snapshots import encode_snapshot
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import Grant, Outcome, Put
from tests.cluster.consensus.council import CLIENT
from tests.simulation.liars import ToyKeys
from tests.simulation.machine import MS, Machine
from tests.simulation.member_clients import doubting, member_of
from tests.simulation.schedules import ask, leading, quiet
from tests.simulation.world import GROUP, World


@pytest.fixture(params=[quiet, doubting], ids=["trusting", "doubting"])
def world(request: pytest.FixtureRequest) -> World:
    begin: Callable[[str], World] = request.param
    return begin("answers")


def put(machine: Machine, *, for_ms: int = 60_000) -> list[Answer]:
    """Without waiting for the answer."""
    answers: list[Answer] = []
    now_ns = machine.now_ns()
    machine.do(
        lambda: member_of(machine).ask(Put(b"k", b"1"), answers.append, now_ns, until_ns=now_ns + for_ms * MS)
    )
    machine.wake()
    return answers


def test_what_hangs_on_a_lease_goes_with_it(world: World) -> None:
    lease = ask(world, Grant(1000)).revision
    ask(world, Put(b"k", b"1", lease=lease))
    world.run(800 * MS)
    assert member_of(leading(world)).store.get(b"k") is not None
    world.run(2000 * MS)
    assert [member_of(machine).store.get(b"k") for machine in world.machines.values()] == [None] * len(
        world.machines
    )


def test_whoever_waits_for_a_leader_that_is_gone_is_told_as_soon_as_another_leads() -> None:
    world = quiet("gone")
    ask(world, Put(b"k", b"0"))
    gone = leading(world)
    others = [machine for machine in world.machines.values() if machine is not gone]
    gone.crash()
    waiting = [put(machine) for machine in others]
    world.run(3000 * MS)
    assert waiting == [[Unknown(f"member {gone.number} leads no more")]] * 2


def test_members_that_ask_for_themselves_need_no_leader_to_begin_with() -> None:
    world = doubting("")
    ask(world, Put(b"k", b"0"))
    for machine in world.machines.values():
        machine.do(lambda: member_of(machine).strategy._era.want_view(2))  # noqa: B023 - now
        machine.pump()
        assert member_of(machine).leader == NOBODY
    answers = put(machine)
    world.run(1000 * MS)
    assert isinstance(answers[0], Outcome)
    others = [put(one) for one in world.machines.values()]
    world.run(300 * MS)
    assert all(isinstance(told[0], Outcome) for told in others), "each hands it in itself"


def test_a_snapshot_that_is_wanted_is_there_when_it_is_said(world: World) -> None:
    ask(world, Put(b"k", b"1"))
    machine = leading(world)
    found: list[bytes | None] = []
    node = machine.node
    assert node is not None
    machine.do(lambda: member_of(machine).take_snapshot(lambda: found.append(node.snapshots.newest(GROUP))))
    world.run(1000 * MS)
    assert len(found) == 1
    assert found[0] is not None


def test_a_read_is_answered_once_it_shows_all_that_was_written(world: World) -> None:
    ask(world, Put(b"k", b"1"))
    told: list[object] = []
    for machine in world.machines.values():
        member, now_ns = member_of(machine), machine.now_ns()
        machine.do(
            lambda: member.read(  # noqa: B023 - now
                lambda answer: told.append((answer, member.store.get(b"k") is not None)),  # noqa: B023
                now_ns,  # noqa: B023
                until_ns=now_ns + 2000 * MS,  # noqa: B023
            )
        )
        machine.wake()
        world.run(1000 * MS)
    assert told == [(None, True)] * len(world.machines)


def test_a_state_that_nobody_vouches_for_is_not_taken_over() -> None:
    world = doubting("")
    ask(world, Put(b"k", b"1"))
    machine = leading(world)
    lie = encode_snapshot(Snapshot(99, 0, Members((1, 2, 3, 4))), Store().encode())
    machine.do(lambda: member_of(machine).receive_snapshot(2, 9, lie, machine.now_ns(), lambda: None))
    world.run(500 * MS)
    assert member_of(machine).store.applied < 99


def test_a_member_that_starts_again_says_which_state_it_has() -> None:
    """Others may have waited for its word, and it may give its state to many, one after the other."""
    world = doubting("")
    ask(world, Put(b"k", b"1"))
    machine = leading(world)
    machine.do(member_of(machine).take_snapshot)
    world.run(500 * MS)
    machine.crash()
    machine.start()
    era = member_of(machine).strategy._era  # type: ignore[attr-defined]  # of the one algorithm
    assert len(era.checkpoints.of(machine.number, 0)) == 1
    for _ in range(2):
        machine.do(lambda: era.keeping.help_out(2, 0))
        machine.pump()
        assert not era.keeping._sending


def test_a_client_that_signs_hears_from_each_member() -> None:
    world = doubting("")
    keys = ToyKeys(CLIENT, world.algorithm.made)  # type: ignore[attr-defined]  # it is a toy
    request = signed(Request(CLIENT, 1, (ENCODER.encode(Put(b"k", b"1")),)), keys)
    answers: list[bytes | str] = []
    for machine in world.machines.values():
        doubts = member_of(machine).doubts
        assert doubts is not None
        machine.do(lambda: doubts.submit(ENCODER.encode(request), answers.append, machine.now_ns()))  # noqa: B023 - now
        machine.wake()
    world.run(2000 * MS)
    replies = [msgspec.msgpack.decode(answer, type=Reply) for answer in answers if isinstance(answer, bytes)]
    assert {reply.member for reply in replies} == set(world.machines)
    told = {msgspec.msgpack.decode(reply.result, type=Told) for reply in replies}
    assert [one.outcome.count for one in told] == [1]


def test_members_that_compare_their_states_save_them_together() -> None:
    world = doubting("")
    ask(world, Put(b"k", b"1"))
    machine = leading(world)
    machine.do(member_of(machine).take_snapshot)
    world.run(1000 * MS)
    saved = {one.node.snapshots.newest(GROUP) for one in world.machines.values() if one.node is not None}
    assert len(saved) == 1
    assert None not in saved
