"""What a whole member does when it is asked, joins, leaves, or finds its disk spoiled."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.consensus.raft.saved import Promise
from gateway.cluster.consensus.strategy import Kind, Load, Members, Record, Transfer, WantsSnapshot
from gateway.cluster.log import MemberLog
from gateway.cluster.parts import GotPart, Outline, WantParts
from gateway.cluster.requests import Answer, Refusal, Unknown
from gateway.cluster.snapshots import decode_snapshot
from gateway.cluster.wire.commands import Outcome, Put
from tests.simulation.campaign import ALGORITHMS, run_seed
from tests.simulation.doubting import DoubtingWorld
from tests.simulation.machine import HOME, MS, Machine
from tests.simulation.schedules import ask, leading, quiet
from tests.simulation.world import GROUP, Options, World


def follower(world: World) -> Machine:
    return next(one for one in world.machines.values() if one.node is not None and one is not leading(world))


def change(world: World, wanted: Members | Transfer, machine: Machine) -> list[Answer]:
    answers: list[Answer] = []
    assert machine.node is not None
    now_ns = machine.now_ns()
    machine.node.members[GROUP].change(wanted, answers.append, now_ns, until_ns=now_ns + 1000 * MS)
    machine.wake()
    world.run(1000 * MS)
    return answers


def read(world: World, machine: Machine) -> list[Refusal | Unknown | None]:
    told: list[Refusal | Unknown | None] = []
    assert machine.node is not None
    now_ns = machine.now_ns()
    machine.node.members[GROUP].read(told.append, now_ns, until_ns=now_ns + 1000 * MS)
    machine.wake()
    world.run(1500 * MS)
    return told


def spoil(machine: Machine, byte: int) -> None:
    """One bit of the first segment, while it is off."""
    path = min(path for path in machine.disk.entries if path.suffix == ".log")
    inode = machine.disk.entries[path]
    inode.content[byte] ^= 1
    inode.durable = bytes(inode.content)


def test_every_member_answers_writes_and_reads() -> None:
    world = quiet("all")
    ask(world, Put(b"k", b"1"))
    for machine in world.machines.values():
        assert machine.node is not None
        answers: list[Answer] = []
        now_ns = machine.now_ns()
        member = machine.node.members[GROUP]
        member.ask(Put(b"k", b"%d" % machine.number), answers.append, now_ns, until_ns=now_ns + 1000 * MS)
        machine.wake()
        world.run(200 * MS)
        assert [type(answer) for answer in answers] == [Outcome]
        assert read(world, machine) == [None]
        item = member.store.get(b"k")
        assert item is not None
        assert item.value == b"%d" % machine.number


def test_bad_requests_and_silence_are_answered() -> None:
    world = quiet("bad")
    machine = leading(world)
    assert machine.node is not None
    member = machine.node.members[GROUP]
    answers: list[Answer] = []
    member.ask(Put(b"", b""), answers.append, 0, until_ns=1)
    assert answers == [Refusal("found a key of 0 bytes, expected 1 to 1024")]
    world.cut = {(a, b) for a in world.machines for b in world.machines}
    now_ns = machine.now_ns()
    member.ask(Put(b"k", b""), answers.append, now_ns, until_ns=now_ns + 100 * MS)
    machine.wake()
    world.run(1000 * MS)
    assert answers[1:] == [Unknown("no answer in time")]


def test_a_witness_refuses_reads_and_counts_votes() -> None:
    world = World(3, options=Options(witnesses=1))
    world.run(5000 * MS, until=world.leader)
    ask(world, Put(b"k", b"1"))
    assert read(world, world.machines[3]) == [
        Refusal("this member is a witness: it votes, and keeps no data")
    ]
    other = next(world.machines[number] for number in (1, 2) if world.machines[number] is not leading(world))
    other.crash()
    ask(world, Put(b"k", b"2"))


def test_a_witness_starts_again_from_a_snapshot() -> None:
    """There is no state in it."""
    world = World(3, options=Options(witnesses=1))
    world.run(5000 * MS, until=world.leader)
    for number in range(60):
        ask(world, Put(b"%d" % number, b"x" * 100))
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


def test_members_who_do_not_trust_each_other_give_the_state_to_one_who_was_away() -> None:
    world = DoubtingWorld(1, nodes=4, liars=0)
    world.run(5000 * MS, until=world.leader)
    ask(world, Put(b"k", b"1"))
    machine = follower(world)
    machine.crash()
    for number in range(40):
        ask(world, Put(b"%d" % number, b"x" * 100))
    machine.start()
    world.run(8000 * MS)
    assert machine.node is not None
    assert len(machine.node.members[GROUP].store) == 41


def test_a_new_member_learns_and_then_votes_and_one_that_leaves_is_not_needed() -> None:
    world = quiet("members")
    for number in range(60):  # so that it needs a snapshot
        ask(world, Put(b"%d" % number, b"x" * 100))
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
    ask(world, Put(b"k", b"1"))
    assert isinstance(change(world, Members(voters), follower(world))[0], Refusal)


def test_a_member_that_was_taken_out_does_not_come_back_by_itself() -> None:
    world = quiet("taken out")
    ask(world, Put(b"k", b"1"))
    leaves = follower(world)
    voters = tuple(number for number in world.machines if number != leaves.number)
    change(world, Members(voters), leading(world))
    world.run(5000 * MS)
    leader = world.leader()
    assert leader is not None
    assert leader.strategy.audit().members == Members(voters)


def test_one_that_began_with_the_others_and_was_told_to_join_learns_that_it_votes() -> None:
    """Who mistakes `join` for `init` on one of three must not be left with a member that never leads."""
    world = World(3)
    world.machines[3].crash()  # before it said a word
    world.machines[3] = machine = Machine(world, 3, is_joining=True)
    groups, world.groups = world.groups, {GROUP: Members((1, 2))}
    machine.start()
    world.groups = groups
    world.run(3000 * MS)
    assert machine.node is not None
    assert machine.node.members[GROUP].strategy.audit().members.voters == (1, 2, 3)
    change(world, Transfer(3), leading(world))
    assert leading(world) is machine


def test_without_a_leader_people_are_told_what_is_missing() -> None:
    world = quiet("alone")
    machine = leading(world)
    for other in world.machines.values():
        if other is not machine:
            other.crash()
    world.run(3000 * MS)
    missing = "nobody leads now: more than half of the members must reach each other"
    assert read(world, machine) == [Refusal(missing)]
    assert change(world, Transfer(2), machine) == [Refusal(missing)]
    answers: list[Answer] = []
    assert machine.node is not None
    machine.node.members[GROUP].ask(Put(b"k", b"1"), answers.append, 0, until_ns=1000 * MS)
    assert answers == [Refusal(missing)]


def test_the_lead_is_handed_over() -> None:
    world = quiet("transfer")
    to = follower(world)
    change(world, Transfer(to.number), leading(world))
    assert leading(world) is to


def test_a_member_that_lost_a_part_of_its_log_gets_it_again_before_it_votes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    world = quiet("spoiled")
    machine = follower(world)
    for number in range(5):
        ask(world, Put(b"k", b"%d" % number))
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


def test_a_member_that_lost_what_it_promised_never_starts_again() -> None:
    """The record of its vote is spoiled, and later ones are sound."""
    world = quiet("lost")
    machine = follower(world)
    for number in range(5):
        ask(world, Put(b"k", b"%d" % number))
    machine.kill()
    path = min(path for path in machine.disk.entries if path.suffix == ".log")
    content = machine.disk.entries[path].content
    promise = msgspec.msgpack.encode(Promise(leading(world).number))
    for place in [place for place in range(len(content)) if content.startswith(promise, place)]:
        spoil(machine, place)
    machine.start()
    assert machine.node is None
    assert "remove it from the cluster and add it as a new member" in machine.lost


def test_an_older_promise_does_not_stand_for_the_one_that_is_lost() -> None:
    """Else it could vote twice in the term between them."""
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
    assert "is lost with it; remove it from the cluster" in machine.lost


def test_a_client_that_nobody_answers_is_told_so_in_time() -> None:
    world = DoubtingWorld(1, nodes=4, liars=0)
    machine = world.machines[1]
    assert machine.node is not None
    doubts = machine.node.members[GROUP].doubts
    assert doubts is not None
    answers: list[bytes | str] = []
    doubts._waiting[7, 1] = (machine.now_ns() + 50 * MS, answers.append)
    world.run(1000 * MS)
    assert answers == ["no answer in time"]


def test_a_log_that_makes_no_sense_is_not_taken_for_one_that_lost_something() -> None:
    """Such as one that another program wrote."""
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
def test_what_ends_late_for_a_member_that_is_gone_changes_nothing(algorithm: str) -> None:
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
    ask(world, Put(b"k", b"1"))


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
@pytest.mark.parametrize("missed", [3, 25, 55], ids=["from memory", "from the log", "by a snapshot"])
def test_whoever_was_away_gets_what_it_missed(algorithm: str, missed: int) -> None:
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()))
    world.run(5000 * MS, until=world.leader)
    ask(world, Put(b"k", b"before"))
    machine = follower(world)
    machine.crash()
    for number in range(missed):
        ask(world, Put(b"%d" % number, b"x" * 100))
    machine.start()
    world.run(3000 * MS)
    assert machine.node is not None
    assert len(machine.node.members[GROUP].store) == missed + 1


def test_paxos_members_change_once_the_last_change_holds() -> None:
    """It is decided a window before that."""
    world = World(1, algorithm=ALGORITHMS["paxos"](Options()))
    world.run(5000 * MS, until=world.leader)
    ask(world, Put(b"k", b"1"))
    machine = leading(world)
    assert machine.node is not None
    member = machine.node.members[GROUP]
    others = tuple(number for number in world.machines if number != follower(world).number)
    member.change(Members(others), lambda _: None, machine.now_ns(), until_ns=machine.now_ns() + 1000 * MS)
    world.run(1000 * MS, until=lambda: member.strategy.audit().members == Members(others))
    assert change(world, Members((1, 2, 3)), machine) == [
        Refusal("another change is under way", machine.number)
    ]
    assert isinstance(change(world, Members((1, 2, 3)), machine)[0], Outcome)


def test_a_snapshot_that_cannot_be_sent_yet_is_sent_later(monkeypatch: pytest.MonkeyPatch) -> None:
    world = quiet("wanted")
    ask(world, Put(b"k", b"1"))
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


def test_a_log_that_grows_large_is_replaced_by_a_snapshot_though_entries_are_few() -> None:
    world = quiet("large")
    for number in range(20):
        ask(world, Put(b"%d" % number, b"x" * 1000))
    world.run(500 * MS)
    assert any(path.suffix == ".snapshot" for path in leading(world).disk.entries)


def test_words_that_only_members_say_who_do_not_trust_each_other_are_left() -> None:
    world = quiet("parts")
    machine = leading(world)
    assert machine.node is not None
    for message in (Outline(1, (b"digest",)), WantParts(1, (0,)), GotPart(1, 0, b"lie")):
        machine.node.members[GROUP].receive(2, message, machine.now_ns())
    ask(world, Put(b"k", b"1"))


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_a_member_that_is_off_cannot_take_over_and_holds_nobody_up(algorithm: str) -> None:
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()))
    world.run(5000 * MS, until=world.leader)
    ask(world, Put(b"k", b"1"))
    to = follower(world)
    to.crash()
    ask(world, Put(b"k", b"2"))  # which it has not
    change(world, Transfer(to.number), leading(world))
    world.run(1000 * MS)
    ask(world, Put(b"k", b"3"))


@pytest.mark.parametrize("algorithm", ["raft", "paxos", "zab"])
def test_whoever_was_away_learns_who_takes_part_now(algorithm: str) -> None:
    """From a snapshot: the entry that changed it is gone."""
    world = World(1, algorithm=ALGORITHMS[algorithm](Options()), options=Options(nodes=5))
    world.run(5000 * MS, until=world.leader)
    ask(world, Put(b"k", b"before"))
    away = follower(world)
    away.crash()
    leaves = follower(world)
    voters = tuple(number for number in world.machines if number != leaves.number)
    change(world, Members(voters), leading(world))
    for number in range(50):
        ask(world, Put(b"%d" % number, b"x" * 100))
    away.start()
    world.run(3000 * MS)
    for machine in (away, leading(world)):
        assert machine.node is not None
        assert machine.node.members[GROUP].strategy.audit().members == Members(voters)


def test_one_snapshot_is_taken_at_a_time() -> None:
    world = quiet("snapshots")
    ask(world, Put(b"k", b"1"))
    machine = leading(world)
    assert machine.node is not None
    member = machine.node.members[GROUP]
    saved: list[bool] = []
    assert member.take_snapshot(lambda: saved.append(True))
    assert not member.take_snapshot(lambda: saved.append(True))
    world.run(100 * MS)
    assert saved == [True]


def test_one_seed_decides_everything() -> None:
    """Also in another process, whose sets have another order."""
    code = "from tests.simulation.campaign import ALGORITHMS, run_seed; print(run_seed(4, steps=600))"
    root = Path(__file__).parents[2]
    told = {
        subprocess.run(
            [sys.executable, "-c", code],
            cwd=root,
            env={"PYTHONHASHSEED": order},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for order in ("1", "2")
    }
    assert told == {f"{run_seed(4, steps=600)}\n"}


def test_a_member_without_its_snapshots_does_not_go_on_from_nothing() -> None:
    world = quiet("no snapshot")
    for number in range(120):
        ask(world, Put(b"k", b"%d" % number + b"." * 100))
    machine = follower(world)
    world.run(500 * MS)
    machine.crash()
    disk = machine.disk
    disk.entries = {path: inode for path, inode in disk.entries.items() if path.suffix != ".snapshot"}
    disk.durable_entries = dict(disk.entries)
    machine.start()
    assert "no snapshot has what was before it; remove it from the cluster" in machine.lost
