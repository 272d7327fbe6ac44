"""What a Zab leader does for its followers, and what it leaves them to find out."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from gateway.cluster.algorithms.zab import ZabAlgorithm
from gateway.cluster.consensus.strategy import Kind, Members, Read, Record, Refused, Snapshot, Transfer
from gateway.cluster.consensus.zab.messages import (
    Ack,
    AckEpoch,
    FollowerInfo,
    NewEpoch,
    Notification,
    Standing,
    Vote,
)
from gateway.cluster.consensus.zab.saved import Accepted
from gateway.cluster.consensus.zab.zab import Zab
from tests.cluster.consensus.dialects import ZAB
from tests.cluster.consensus.stage import Stage
from tests.cluster.consensus.steps import MEMBERS, SETTINGS, begin_with, do, say, told

HISTORY = (1, 1, 1, 4, 4, 5, 5, 6, 6, 6)


@pytest.mark.parametrize(
    "epochs",
    [
        (1, 1, 1, 4, 4, 5, 5, 6, 6),
        (1, 1, 1, 4),
        (1, 1, 1, 4, 4, 4, 4),
        (1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3),
        (1, 2, 2, 2, 3, 3, 3, 3),
        (2, 2, 2),
    ],
    ids=str,
)
def test_a_follower_gets_the_history_of_its_leader(epochs: tuple[int, ...]) -> None:
    """Wherever they differ, it is found out message by message, and not heartbeat by heartbeat."""
    stage = Stage("histories")
    do(stage.begin_with(ZAB, 1, 2, 3))
    do(stage.lose_messages())
    for number, known in ((1, HISTORY), (3, HISTORY), (2, epochs)):
        begin_with(stage, number, known)
        stage.actors[number].log.append(Record(Kind.STATE, 0, 6, msgspec.msgpack.encode(Accepted())))
        do(stage.start(number))
    do(stage.pass_time(190))
    entries = {number: stage.actors[number].book().entries for number in (2, 3)}
    assert told(stage, 3).role == "leader"
    assert entries[2] == entries[3]
    assert entries[2][11].kind == Kind.NOTHING


def elected(members: Members = MEMBERS, *, history: int = 0) -> Zab:
    """Member 1 is to lead, and told its epoch: 1, or 2 behind so many entries of the first."""
    algorithm = ZabAlgorithm(SETTINGS)
    fold = algorithm.fold(members)
    for index in range(1, history + 1):
        fold.add(Record(Kind.COMMAND, index, 1, b"x"))
    accepted = min(history, 1)
    fold.add(Record(Kind.STATE, 0, accepted, msgspec.msgpack.encode(Accepted())))
    member = algorithm.start(1, fold, seed=1, now_ns=0)
    say(member)
    for node in members.voters[1:]:
        member.step(node, Notification(1, Vote(accepted, history, 1), Standing.LOOKING), 0)
    member.tick(SETTINGS.settle_ns)
    for node in (*members.voters[1:], *members.learners):
        member.step(node, FollowerInfo(accepted), 0)
    assert (members.voters[-1], NewEpoch(accepted + 1)) in say(member)
    return member


def hear(member: Zab, sender: int, message: Any) -> list[Any]:
    """What it answers, to whomever."""
    member.step(sender, message, 0)
    return say(member)


def test_nothing_is_sent_before_a_majority_accepted_the_epoch() -> None:
    """Whoever has the newest history may still be among the others."""
    member = elected(Members((1, 2, 3, 4, 5)), history=2)
    assert not hear(member, 2, AckEpoch(2, 0, 0))
    member.tick(SETTINGS.heartbeat_ns * 5)
    assert not say(member)
    assert {to for to, message in hear(member, 3, AckEpoch(2, 0, 0)) if message.entries} == {2, 3}


def test_nothing_new_is_taken_before_a_majority_has_the_history() -> None:
    member = elected()
    hear(member, 2, AckEpoch(1, 0, 0))
    member.propose(b"x", 1, 0)
    member.reconfigure(Transfer(2), 2, 0)
    ready = member.ready(0)
    assert ready is not None
    assert ready.events == tuple(Refused(id_, "this member does not lead yet", 0) for id_ in (1, 2))
    assert (member.audit().role, member.audit().leader) == ("candidate", 0)
    hear(member, 2, Ack(1, 1, 1))
    assert (member.audit().role, member.audit().leader) == ("leader", 1)


def test_a_read_waits_until_a_majority_has_the_history() -> None:
    """Before, more may be decided than this leader knows."""
    member = elected()
    hear(member, 2, AckEpoch(1, 0, 0))
    member.read_index(7, 0)
    for index, reads in ((0, ()), (1, (Read(7, 1),))):
        found: tuple[Read, ...] = ()
        for round_ in (1, 2, 3):
            member.tick(SETTINGS.heartbeat_ns * 4)
            member.step(2, Ack(1, index, round_), 0)
            while (ready := member.ready(0)) is not None:
                member.persisted(ready.id)
                found += ready.reads
        assert found == reads


def test_history_of_an_earlier_epoch_is_decided_with_the_first_entry_of_this_one() -> None:
    """A majority alone says nothing: somebody with a later epoch could still write it over."""
    member = elected(history=2)
    hear(member, 2, AckEpoch(2, 0, 0))
    for index, committed in ((2, 0), (3, 3)):
        hear(member, 2, Ack(2, index, 1))
        assert member.audit().committed == committed


def test_whoever_comes_late_does_not_end_an_epoch() -> None:
    """Neither one that accepted this number of somebody else, nor a learner that has more."""
    member = elected(Members((1, 2, 3), learners=(4,)))
    hear(member, 4, AckEpoch(1, 0, 9))
    hear(member, 2, AckEpoch(1, 0, 0))
    hear(member, 2, Ack(1, 1, 1))
    assert hear(member, 3, AckEpoch(1, 0, 0, is_promise=False))[0][1].entries
    assert member.audit().role == "leader"


def test_an_earlier_write_says_nothing_of_an_epoch_that_is_not_known_yet() -> None:
    algorithm = ZabAlgorithm(SETTINGS)
    fold = algorithm.fold(MEMBERS)
    fold.settle(Snapshot(5, 1, MEMBERS))  # its log says first where it begins
    member = algorithm.start(1, fold, seed=1, now_ns=0)
    earlier = member.ready(0)
    assert earlier is not None
    member.step(2, Notification(1, Vote(0, 0, 1), Standing.LOOKING), 0)
    member.step(2, Notification(1, Vote(1, 5, 1), Standing.LOOKING), 0)
    member.tick(SETTINGS.settle_ns)
    member.persisted(earlier.id)
    member.step(2, FollowerInfo(0), 0)
    own = member.ready(0)
    assert own is not None
    member.step(2, AckEpoch(1, 0, 0), 0)
    assert member.audit().last == 5
    member.persisted(own.id)
    assert member.audit().last == 6


def test_witnesses_are_refused() -> None:
    member = elected()
    member.reconfigure(Members((1, 2, 3), witnesses=(3,)), 1, 0)
    ready = member.ready(0)
    assert ready is not None
    assert ready.events == (Refused(1, "found witnesses, which this algorithm has not", 0),)
