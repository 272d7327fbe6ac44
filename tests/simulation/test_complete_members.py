"""How a complete member handles requests, joining, leaving and disk corruption."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.consensus.raft.saved import Promise
from gateway.cluster.consensus.strategy import Kind, Load, Members, Record, Transfer, WantsSnapshot
from gateway.cluster.server.log import MemberLog
from gateway.cluster.server.parts import GotPart, Outline, WantParts
from gateway.cluster.server.requests import Rejection, RequestResult, UnknownOutcome
from gateway.cluster.server.snapshots import decode_snapshot
from gateway.cluster.wire.commands import Outcome, Put
from tests.simulation.campaign import ALGORITHMS, run_seed
from tests.simulation.doubting import DoubtingWorld
from tests.simulation.machine import HOME, MS, Machine
from tests.simulation.schedules import leading, quiet, send_request
from tests.simulation.world import GROUP, Options, World

pytestmark = pytest.mark.slow


def follower(world: World) -> Machine:
    return next(
        machine
        for machine in world.machines.values()
        if machine.node is not None and machine is not leading(world)
    )


def change(world: World, requested: Members | Transfer, machine: Machine) -> list[RequestResult]:
    responses: list[RequestResult] = []
    assert machine.node is not None
    now_ns = machine.now_ns()
    machine.node.members[GROUP].change(requested, responses.append, now_ns, until_ns=now_ns + 1000 * MS)
    machine.wake()
    world.run(1000 * MS)
    return responses


def read(world: World, machine: Machine) -> list[Rejection | UnknownOutcome | None]:
    responses: list[Rejection | UnknownOutcome | None] = []
    assert machine.node is not None
    now_ns = machine.now_ns()
    machine.node.members[GROUP].read(responses.append, now_ns, until_ns=now_ns + 1000 * MS)
    machine.wake()
    world.run(1500 * MS)
    return responses


def spoil(machine: Machine, byte: int) -> None:
    """Flip one bit in the first segment of a stopped member."""
    path = min(path for path in machine.disk.entries if path.suffix == ".log")
    inode = machine.disk.entries[path]
    inode.content[byte] ^= 1
    inode.durable = bytes(inode.content)


def test_every_member_answers_writes_and_reads() -> None:
    world = quiet("all")
    send_request(world, Put(b"k", b"1"))
    for machine in world.machines.values():
        assert machine.node is not None
        responses: list[RequestResult] = []
        now_ns = machine.now_ns()
        member = machine.node.members[GROUP]
        member.submit(
            Put(b"k", b"%d" % machine.number), responses.append, now_ns, until_ns=now_ns + 1000 * MS
        )
        machine.wake()
        world.run(200 * MS)
        assert [type(response) for response in responses] == [Outcome]
        assert read(world, machine) == [None]
        item = member.store.get(b"k")
        assert item is not None
        assert item.value == b"%d" % machine.number


def test_invalid_request_is_rejected_and_stalled_request_times_out() -> None:
    world = quiet("bad")
    machine = leading(world)
    assert machine.node is not None
    member = machine.node.members[GROUP]
    responses: list[RequestResult] = []
    member.submit(Put(b"", b""), responses.append, 0, until_ns=1)
    assert responses == [Rejection("found a key of 0 bytes, expected 1 to 1024")]
    world.cut = {(a, b) for a in world.machines for b in world.machines}
    now_ns = machine.now_ns()
    member.submit(Put(b"k", b""), responses.append, now_ns, until_ns=now_ns + 100 * MS)
    machine.wake()
    world.run(1000 * MS)
    assert responses[1:] == [UnknownOutcome("request timed out")]


def test_witness_votes_but_rejects_reads() -> None:
    world = World(3, options=Options(witnesses=1))
    world.run(5000 * MS, until=world.leader)
    send_request(world, Put(b"k", b"1"))
    assert read(world, world.machines[3]) == [
        Rejection("this member is a witness: it votes but stores no data")
    ]
    other = next(world.machines[number] for number in (1, 2) if world.machines[number] is not leading(world))
    other.crash()
    send_request(world, Put(b"k", b"2"))


def test_witness_restarts_from_a_snapshot() -> None:
    """A witness's snapshot contains no state."""
    world = World(3, options=Options(witnesses=1))
    world.run(5000 * MS, until=world.leader)
    for number in range(60):
        send_request(world, Put(b"%d" % number, b"x" * 100))
    witness = world.machines[3]
    world.run(500 * MS)
    assert any(path.suffix == ".snapshot" for path in witness.disk.entries)
    witness.crash()
    witness.start()
    assert witness.node is not None
    data = witness.node.snapshots.newest(GROUP)
    assert data is not None
    assert decode_snapshot(data)[1] == b""
    assert len(witness.node.members[GROUP].store) == 0


def test_pbft_member_catches_up_by_state_transfer() -> None:
    world = DoubtingWorld(1, nodes=4, liars=0)
    world.run(5000 * MS, until=world.leader)
    send_request(world, Put(b"k", b"1"))
    machine = follower(world)
    machine.crash()
    for number in range(40):
        send_request(world, Put(b"%d" % number, b"x" * 100))
    machine.start()
    world.run(8000 * MS)
    assert machine.node is not None
    assert len(machine.node.members[GROUP].store) == 41


def test_member_joins_as_learner_and_removed_member_is_not_needed() -> None:
    world = quiet("members")
    for number in range(60):  # so that it needs a snapshot
        send_request(world, Put(b"%d" % number, b"x" * 100))
    world.machines[4] = machine = Machine(world, 4, is_joining=True)
    machine.start()
    world.run(6000 * MS)
    assert leading(world).node is not None
    leader = world.leader()
    assert leader is not None
    assert leader.strategy.audit().members.voters == (1, 2, 3, 4)
    assert machine.node is not None
    assert len(machine.node.members[GROUP].store) == 60
    leaves = follower(world)
    voters = tuple(number for number in world.machines if number != leaves.number)
    assert len(change(world, Members(voters), leading(world))) == 1
    leaves.crash()
    send_request(world, Put(b"k", b"1"))
    assert isinstance(change(world, Members(voters), follower(world))[0], Rejection)


def test_removed_member_does_not_rejoin_automatically() -> None:
    world = quiet("taken out")
    send_request(world, Put(b"k", b"1"))
    leaves = follower(world)
    voters = tuple(number for number in world.machines if number != leaves.number)
    change(world, Members(voters), leading(world))
    world.run(5000 * MS)
    leader = world.leader()
    assert leader is not None
    assert leader.strategy.audit().members == Members(voters)


def test_initial_member_started_as_joining_becomes_a_voter() -> None:
    """Using `join` instead of `init` on one of three members must not leave it unable to lead."""
    world = World(3)
    world.machines[3].crash()  # before it has sent anything
    world.machines[3] = machine = Machine(world, 3, is_joining=True)
    groups, world.groups = world.groups, {GROUP: Members((1, 2))}
    machine.start()
    world.groups = groups
    world.run(3000 * MS)
    assert machine.node is not None
    assert machine.node.members[GROUP].strategy.audit().members.voters == (1, 2, 3)
    change(world, Transfer(3), leading(world))
    assert leading(world) is machine


def test_rejection_without_leader_explains_the_missing_quorum() -> None:
    world = quiet("alone")
    machine = leading(world)
    for other in world.machines.values():
        if other is not machine:
            other.crash()
    world.run(3000 * MS)
    missing = "there is no leader: more than half of the members must be able to reach each other"
    assert read(world, machine) == [Rejection(missing)]
    assert change(world, Transfer(2), machine) == [Rejection(missing)]
    responses: list[RequestResult] = []
    assert machine.node is not None
    machine.node.members[GROUP].submit(Put(b"k", b"1"), responses.append, 0, until_ns=1000 * MS)
    assert responses == [Rejection(missing)]


def test_leadership_transfer() -> None:
    world = quiet("transfer")
    to = follower(world)
    change(world, Transfer(to.number), leading(world))
    assert leading(world) is to


def test_member_refetches_lost_entries_before_voting(
    caplog: pytest.LogCaptureFixture,
) -> None:
    world = quiet("spoiled")
    machine = follower(world)
    for number in range(5):
        send_request(world, Put(b"k", b"%d" % number))
    world.run(300 * MS)
    machine.was_spoiled = True
    machine.kill()
    path = min(path for path in machine.disk.entries if path.suffix == ".log")
    spoil(machine, machine.disk.entries[path].content.index(msgspec.msgpack.encode(b"2")))
    machine.start()
    assert machine.node is not None
    member = machine.node.members[GROUP]
    assert member.strategy.audit().quarantined
    assert "does not vote" in caplog.text
    world.run(1000 * MS)
    assert not member.strategy.audit().quarantined
    assert member.store.get(b"k") is not None


def test_member_that_lost_its_vote_record_never_restarts() -> None:
    """The vote record is corrupt, and later records are intact."""
    world = quiet("lost")
    machine = follower(world)
    for number in range(5):
        send_request(world, Put(b"k", b"%d" % number))
    machine.kill()
    path = min(path for path in machine.disk.entries if path.suffix == ".log")
    content = machine.disk.entries[path].content
    promise = msgspec.msgpack.encode(Promise(leading(world).number))
    for offset in [offset for offset in range(len(content)) if content.startswith(promise, offset)]:
        spoil(machine, offset)
    machine.start()
    assert machine.node is None
    assert "remove it from the cluster and add it as a new member" in machine.lost


def test_older_promise_does_not_replace_a_lost_one() -> None:
    """Otherwise the member could vote twice in one term."""
    world = quiet("older promise")
    machine = follower(world)
    world.run(200 * MS)
    machine.kill()
    log = MemberLog(
        HOME / "log", filesystem=machine.disk, notify=lambda call: call(), wall_ns=lambda: 0, carry=lambda: ()
    )
    log.open(lambda _: None)
    newest = msgspec.msgpack.encode(Promise(77))
    for record in (Record(Kind.STATE, 0, 50, newest), Record(Kind.NOTHING, 2, 50)):
        log.append(GROUP, [record])
        assert log.writer.step()
    log.close()
    spoil(machine, machine.disk.entries[min(machine.disk.entries)].content.index(newest))
    machine.start()
    assert machine.node is None
    assert "is lost; remove it from the cluster" in machine.lost


def test_pbft_client_request_times_out() -> None:
    world = DoubtingWorld(1, nodes=4, liars=0)
    machine = world.machines[1]
    assert machine.node is not None
    doubts = machine.node.members[GROUP].byzantine
    assert doubts is not None
    responses: list[bytes | str] = []
    doubts._waiting[7, 1] = (machine.now_ns() + 50 * MS, responses.append)
    world.run(1000 * MS)
    assert responses == ["request timed out"]


def test_inconsistent_log_is_not_treated_as_data_loss() -> None:
    """For example, a log written by another program."""
    world = quiet("strange")
    machine = follower(world)
    world.run(200 * MS)
    machine.kill()
    log = MemberLog(
        HOME / "log", filesystem=machine.disk, notify=lambda call: call(), wall_ns=lambda: 0, carry=lambda: ()
    )
    log.open(lambda _: None)
    log.append(GROUP, [Record(Kind.COMMAND, 1000, 99, b"")])
    log.close()
    machine.start()
    assert machine.node is None
    assert machine.lost == ""


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_late_completion_for_unknown_member_is_ignored(algorithm: str) -> None:
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()))
    world.run(5000 * MS, until=world.leader)
    for machine in world.machines.values():
        assert machine.node is not None
        strategy = machine.node.members[GROUP].strategy
        before = strategy.audit()
        strategy.unreachable(9)
        for is_taken in (True, False):
            strategy.snapshot_sent(9, is_taken=is_taken)
        for entries in ((), (Record(Kind.NOTHING, 1, 1),)):
            strategy.entries_loaded(Load(1, 1, 9), entries, machine.now_ns())
        assert strategy.audit() == before
    send_request(world, Put(b"k", b"1"))


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
@pytest.mark.parametrize("missed", [3, 25, 55], ids=["from memory", "from the log", "by a snapshot"])
def test_restarted_member_catches_up(algorithm: str, missed: int) -> None:
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()))
    world.run(5000 * MS, until=world.leader)
    send_request(world, Put(b"k", b"before"))
    machine = follower(world)
    machine.crash()
    for number in range(missed):
        send_request(world, Put(b"%d" % number, b"x" * 100))
    machine.start()
    world.run(3000 * MS)
    assert machine.node is not None
    assert len(machine.node.members[GROUP].store) == missed + 1


def test_paxos_membership_change_waits_for_the_previous_one() -> None:
    """A change is decided one window before it takes effect."""
    world = World(1, algorithm=ALGORITHMS["paxos"](Options()))
    world.run(5000 * MS, until=world.leader)
    send_request(world, Put(b"k", b"1"))
    machine = leading(world)
    assert machine.node is not None
    member = machine.node.members[GROUP]
    others = tuple(number for number in world.machines if number != follower(world).number)
    member.change(Members(others), lambda _: None, machine.now_ns(), until_ns=machine.now_ns() + 1000 * MS)
    world.run(1000 * MS, until=lambda: member.strategy.audit().members == Members(others))
    assert change(world, Members((1, 2, 3)), machine) == [
        Rejection("another membership change is in progress", machine.number)
    ]
    assert isinstance(change(world, Members((1, 2, 3)), machine)[0], Outcome)


def test_a_snapshot_that_cannot_be_sent_yet_is_sent_later(monkeypatch: pytest.MonkeyPatch) -> None:
    world = quiet("wanted")
    send_request(world, Put(b"k", b"1"))
    machine, to = leading(world), follower(world).number
    sent: list[int] = []
    monkeypatch.setattr(machine, "post_snapshot", lambda to, *_, **__: sent.append(to))
    assert machine.node is not None
    member = machine.node.members[GROUP]
    assert member.take_snapshot()
    member._send_snapshot(WantsSnapshot(to, 0))
    assert not sent, "another one is being saved"
    world.run(500 * MS)
    assert sent == [to]


def test_large_log_with_few_entries_triggers_a_snapshot() -> None:
    world = quiet("large")
    for number in range(20):
        send_request(world, Put(b"%d" % number, b"x" * 1000))
    world.run(500 * MS)
    assert any(path.suffix == ".snapshot" for path in leading(world).disk.entries)


def test_raft_member_ignores_pbft_state_transfer_messages() -> None:
    world = quiet("parts")
    machine = leading(world)
    assert machine.node is not None
    for message in (Outline(1, (b"digest",)), WantParts(1, (0,)), GotPart(1, 0, b"lie")):
        machine.node.members[GROUP].receive(2, message, machine.now_ns())
    send_request(world, Put(b"k", b"1"))


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_transfer_to_stopped_member_does_not_block_writes(algorithm: str) -> None:
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()))
    world.run(5000 * MS, until=world.leader)
    send_request(world, Put(b"k", b"1"))
    to = follower(world)
    to.crash()
    send_request(world, Put(b"k", b"2"))  # an entry that the target lacks
    change(world, Transfer(to.number), leading(world))
    world.run(1000 * MS)
    send_request(world, Put(b"k", b"3"))


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_restarted_member_learns_the_current_membership(algorithm: str) -> None:
    """It must come from a snapshot, because the entry has been compacted."""
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()), options=Options(nodes=5))
    world.run(5000 * MS, until=world.leader)
    send_request(world, Put(b"k", b"before"))
    away = follower(world)
    away.crash()
    leaves = follower(world)
    voters = tuple(number for number in world.machines if number != leaves.number)
    change(world, Members(voters), leading(world))
    for number in range(50):
        send_request(world, Put(b"%d" % number, b"x" * 100))
    away.start()
    world.run(3000 * MS)
    for machine in (away, leading(world)):
        assert machine.node is not None
        assert machine.node.members[GROUP].strategy.audit().members == Members(voters)


def test_one_snapshot_is_taken_at_a_time() -> None:
    world = quiet("snapshots")
    send_request(world, Put(b"k", b"1"))
    machine = leading(world)
    assert machine.node is not None
    member = machine.node.members[GROUP]
    saved: list[bool] = []
    assert member.take_snapshot(lambda: saved.append(True))
    assert not member.take_snapshot(lambda: saved.append(True))
    world.run(100 * MS)
    assert saved == [True]


@pytest.mark.integration
def test_one_seed_decides_everything() -> None:
    """A run is reproducible, also in a process with a different hash seed."""
    code = "from tests.simulation.campaign import ALGORITHMS, run_seed; print(run_seed(4, steps=600))"
    root = Path(__file__).parents[2]
    output = subprocess.check_output(
        [sys.executable, "-c", code], cwd=root, env={"PYTHONHASHSEED": "random"}, text=True
    )
    assert output == f"{run_seed(4, steps=600)}\n"


def test_member_with_missing_snapshots_does_not_start() -> None:
    world = quiet("no snapshot")
    for number in range(120):
        send_request(world, Put(b"k", b"%d" % number + b"." * 100))
    machine = follower(world)
    world.run(500 * MS)
    machine.crash()
    disk = machine.disk
    disk.entries = {path: inode for path, inode in disk.entries.items() if path.suffix != ".snapshot"}
    disk.durable_entries = dict(disk.entries)
    machine.start()
    assert "no snapshot covers the earlier entries; remove it from the cluster" in machine.lost
