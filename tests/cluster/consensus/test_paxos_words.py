"""A Multi-Paxos member counts what was said to it in this ballot, not what was said in others."""

from __future__ import annotations

import pytest

from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.consensus.paxos.messages import Accept, Prepare, Promise
from gateway.cluster.consensus.paxos.multi import MultiPaxos
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.paxos.slots import ENDLESS, ballot_of
from gateway.cluster.consensus.strategy import Members, Read, Ready, Record, Refused, Snapshot
from gateway.core.errors import LocalProtocolError

SECOND = 1_000_000_000
OF_2 = ballot_of(1, 2)


def begin(*voters: int, **settings: int) -> MultiPaxos:
    algorithm = PaxosAlgorithm(Settings(**settings))
    return algorithm.start(1, algorithm.fold(Members(voters or (1, 2, 3))), seed=1, now_ns=0)


def wants(member: MultiPaxos, *, is_written: bool = True) -> Ready:
    """What it wants done now; the disk does so at once."""
    ready = member.ready(0)
    assert ready is not None
    if is_written:
        member.persisted(ready.id)
    return ready


def campaign(member: MultiPaxos, *, at: int = 3) -> int:
    """Its new ballot, which is durable."""
    member.tick(at * SECOND)
    wants(member)
    ballot: int = member.audit().term
    return ballot


def test_a_promise_of_an_older_ballot_elects_nobody() -> None:
    member = begin()
    older = campaign(member)
    member.tick(9 * SECOND)  # nobody answered
    newer = campaign(member, at=20)
    assert newer > older
    for ballot, role in ((older, "candidate"), (newer, "leader")):
        member.step(2, Promise(ballot, 0, 1, ENDLESS, ()), 20 * SECOND)
        member.ready(0)
        assert member.audit().role == role


def test_a_member_votes_for_itself_once_its_ballot_is_on_disk() -> None:
    """What it wrote before is done first, and is no word on that."""
    member = begin()
    member.step(2, Accept(OF_2, 0, 1, (Record(0, 1, OF_2, b"x"),)), 0)
    before = wants(member, is_written=False)
    member.tick(9 * SECOND)
    now = wants(member, is_written=False)
    member.step(3, Promise(member.audit().term, 0, 1, ENDLESS, ()), 9 * SECOND)
    for ready, role in ((before, "candidate"), (now, "leader")):
        member.persisted(ready.id)
        member.ready(0)
        assert member.audit().role == role


def test_what_was_accepted_is_told_without_a_gap_and_counts_once() -> None:
    member = begin(1, 2, 3, 4, 5)
    ballot = campaign(member)
    found = Record(0, 1, OF_2, b"x")
    parts = {
        "last": Promise(ballot, 0, 2, ENDLESS, ()),
        "first": Promise(ballot, 0, 1, 1, (found,)),
    }
    for name, proposed in (("last", []), ("first", [b"x"]), ("last", [b""])):
        for node in (2, 3):
            member.step(node, parts[name], 3 * SECOND)
        ready = member.ready(0)
        assert [record.data for record in (ready.records if ready else ())] == proposed
    for node in (2, 3):
        member.step(node, parts["first"], 3 * SECOND)
    assert member.ready(0) is None, "nothing is asked for again"


@pytest.mark.parametrize("order", [(2, 3), (3, 2)])
def test_the_highest_proposal_goes_on_whoever_tells_first(order: tuple[int, ...]) -> None:
    member = begin(1, 2, 3, 4, 5)
    ballot = campaign(member)
    for node in order:
        found = Record(0, 1, ballot_of(0, node), b"%d" % node)
        member.step(node, Promise(ballot, 0, 1, ENDLESS, (found,)), 3 * SECOND)
    assert wants(member).records[0].data == b"3"


def test_a_leader_reads_once_everything_is_decided_that_may_have_been() -> None:
    """Its own first slot stands behind all that anybody has accepted, and so behind what is not told yet."""
    member = begin(1, 2, 3, 4, 5)
    ballot = campaign(member)
    first, third = Record(0, 1, OF_2, b"1"), Record(0, 3, OF_2, b"3")
    member.step(2, Promise(ballot, 0, 1, ENDLESS, (first, third)), 3 * SECOND)
    member.step(3, Promise(ballot, 0, 1, ENDLESS, (first,)), 3 * SECOND)
    assert [record.data for record in wants(member).records] == [b"1", b"", b"3", b""]

    member = begin(1, 2, 3, 4, 5)
    ballot = campaign(member)
    for expected, told in (
        ([b"1", b""], Promise(ballot, 0, 1, 2, (first,))),
        ([b"3", b""], Promise(ballot, 0, 3, ENDLESS, (third,))),
    ):
        for node in (2, 3):
            member.step(node, told, 3 * SECOND)
        assert [record.data for record in wants(member).records] == expected


def test_a_member_that_is_alone_leads_and_answers_at_once() -> None:
    member = begin(1)
    assert member.deadline_ns() == 0
    member.tick(0)
    for _ in range(3):
        if (ready := member.ready(0)) is not None:
            member.persisted(ready.id)
    member.read_index(7, 0)
    assert wants(member).reads == (Read(7, 1),)


def test_what_nobody_says_in_paxos_is_left() -> None:
    member = begin()
    member.step(2, "nonsense", 0)
    member.step(1, Prepare(OF_2, 1), 9 * SECOND)
    assert member.ready(0) is None


def test_a_leader_that_hears_of_nobody_says_that_nobody_leads() -> None:
    member = begin()
    member.step(2, Promise(campaign(member), 0, 1, ENDLESS, ()), 3 * SECOND)
    wants(member)
    assert member.audit().leader == 1
    member.tick(9 * SECOND)
    assert (member.audit().role, member.audit().leader) == ("follower", 0)


def test_whoever_takes_no_part_never_wants_to_lead() -> None:
    member = begin(2, 3, 4)
    member.step(2, Accept(OF_2, 0, 1), 0)
    wants(member)
    assert member.audit().leader == 2
    member.tick(9 * SECOND)
    told = member.audit()
    assert (told.role, told.leader, told.term) == ("follower", 0, OF_2)


def test_time_that_has_not_come_changes_nothing() -> None:
    member = begin()
    member.tick(SECOND // 2)
    assert member.ready(0) is None


def test_a_witness_is_refused() -> None:
    member = begin()
    member.step(2, Promise(campaign(member), 0, 1, ENDLESS, ()), 3 * SECOND)
    wants(member)
    member.reconfigure(Members((1, 2, 3), witnesses=(3,)), 7, 3 * SECOND)
    assert Refused(7, "found witnesses, which this algorithm has not", 1) in wants(member).events


def test_much_that_is_decided_is_handed_out_in_parts() -> None:
    member = begin(apply_entries=2)
    records = tuple(Record(0, slot, OF_2, b"x") for slot in range(1, 6))
    member.step(2, Accept(OF_2, 5, 1, records), 0)
    wants(member)
    assert [len(wants(member).committed) for _ in range(3)] == [2, 2, 1]


def test_a_snapshot_is_made_of_what_was_applied_and_is_still_there_and_never_taken_back() -> None:
    member = begin()
    member.snapshot_received(2, Snapshot(7, 1, Members((1, 2, 3))), OF_2, 0)
    assert wants(member).snapshot is not None
    member.snapshot_received(2, Snapshot(6, 1, Members((1, 2, 3))), OF_2, 0)
    assert wants(member).snapshot is None
    assert member.audit().applied == 7
    member.step(2, Accept(OF_2, 7, 1, (Record(0, 8, OF_2, b"x"),)), 0)
    for index in (6, 8):
        with pytest.raises(LocalProtocolError, match="no snapshot can be made of slot"):
            member.snapshot_at(index)
    assert member.snapshot_at(7).index == 7
