"""A Multi-Paxos member counts only messages of its current ballot."""

from __future__ import annotations

import pytest

from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.consensus.paxos.messages import Accept, Prepare, Promise
from gateway.cluster.consensus.paxos.multi import MultiPaxos
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.paxos.slots import ENDLESS, ballot_of
from gateway.cluster.consensus.strategy import Members, Read, Ready, Record, RequestRejected, Snapshot
from gateway.core.errors import LocalProtocolError

SECOND = 1_000_000_000
BALLOT_OF_2 = ballot_of(1, 2)


def start_member(*voters: int, **settings: int) -> MultiPaxos:
    algorithm = PaxosAlgorithm(Settings(**settings))
    return algorithm.start(1, algorithm.fold(Members(voters or (1, 2, 3))), seed=1, now_ns=0)


def next_ready(member: MultiPaxos, *, is_written: bool = True) -> Ready:
    """Return the member's next `Ready`, persisting it immediately unless `is_written` is false."""
    ready = member.ready(0)
    assert ready is not None
    if is_written:
        member.on_persisted(ready.id)
    return ready


def campaign(member: MultiPaxos, *, at: int = 3) -> int:
    """Start an election and return the new, durable ballot."""
    member.tick(at * SECOND)
    next_ready(member)
    ballot: int = member.audit().term
    return ballot


def test_promise_for_an_older_ballot_does_not_elect() -> None:
    member = start_member()
    older = campaign(member)
    member.tick(9 * SECOND)  # no response arrived
    newer = campaign(member, at=20)
    assert newer > older
    for ballot, role in ((older, "candidate"), (newer, "leader")):
        member.step(2, Promise(ballot, 0, 1, ENDLESS, ()), 20 * SECOND)
        member.ready(0)
        assert member.audit().role == role


def test_member_votes_for_itself_only_once_its_ballot_is_durable() -> None:
    """An earlier write completes first, and must not count as the ballot."""
    member = start_member()
    member.step(2, Accept(BALLOT_OF_2, 0, 1, (Record(0, 1, BALLOT_OF_2, b"x"),)), 0)
    before = next_ready(member, is_written=False)
    member.tick(9 * SECOND)
    now = next_ready(member, is_written=False)
    member.step(3, Promise(member.audit().term, 0, 1, ENDLESS, ()), 9 * SECOND)
    for ready, role in ((before, "candidate"), (now, "leader")):
        member.on_persisted(ready.id)
        member.ready(0)
        assert member.audit().role == role


def test_promise_parts_count_only_in_order_and_only_once() -> None:
    member = start_member(1, 2, 3, 4, 5)
    ballot = campaign(member)
    accepted = Record(0, 1, BALLOT_OF_2, b"x")
    parts = {
        "last": Promise(ballot, 0, 2, ENDLESS, ()),
        "first": Promise(ballot, 0, 1, 1, (accepted,)),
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
def test_highest_proposal_is_adopted_in_any_response_order(order: tuple[int, ...]) -> None:
    member = start_member(1, 2, 3, 4, 5)
    ballot = campaign(member)
    for node in order:
        accepted = Record(0, 1, ballot_of(0, node), b"%d" % node)
        member.step(node, Promise(ballot, 0, 1, ENDLESS, (accepted,)), 3 * SECOND)
    assert next_ready(member).records[0].data == b"3"


def test_leader_reads_only_after_recovering_all_possibly_decided_slots() -> None:
    """Its own first slot comes after all accepted slots, including those that are not reported yet."""
    member = start_member(1, 2, 3, 4, 5)
    ballot = campaign(member)
    first, third = Record(0, 1, BALLOT_OF_2, b"1"), Record(0, 3, BALLOT_OF_2, b"3")
    member.step(2, Promise(ballot, 0, 1, ENDLESS, (first, third)), 3 * SECOND)
    member.step(3, Promise(ballot, 0, 1, ENDLESS, (first,)), 3 * SECOND)
    assert [record.data for record in next_ready(member).records] == [b"1", b"", b"3", b""]

    member = start_member(1, 2, 3, 4, 5)
    ballot = campaign(member)
    for expected, promise in (
        ([b"1", b""], Promise(ballot, 0, 1, 2, (first,))),
        ([b"3", b""], Promise(ballot, 0, 3, ENDLESS, (third,))),
    ):
        for node in (2, 3):
            member.step(node, promise, 3 * SECOND)
        assert [record.data for record in next_ready(member).records] == expected


def test_single_member_leads_and_serves_reads_immediately() -> None:
    member = start_member(1)
    assert member.deadline_ns() == 0
    member.tick(0)
    for _ in range(3):
        if (ready := member.ready(0)) is not None:
            member.on_persisted(ready.id)
    member.read_index(7, 0)
    assert next_ready(member).reads == (Read(7, 1),)


def test_nonsensical_messages_are_ignored() -> None:
    member = start_member()
    member.step(2, "nonsense", 0)
    member.step(1, Prepare(BALLOT_OF_2, 1), 9 * SECOND)
    assert member.ready(0) is None


def test_leader_without_responses_steps_down() -> None:
    member = start_member()
    member.step(2, Promise(campaign(member), 0, 1, ENDLESS, ()), 3 * SECOND)
    next_ready(member)
    assert member.audit().leader == 1
    member.tick(9 * SECOND)
    assert (member.audit().role, member.audit().leader) == ("follower", 0)


def test_non_member_never_campaigns() -> None:
    member = start_member(2, 3, 4)
    member.step(2, Accept(BALLOT_OF_2, 0, 1), 0)
    next_ready(member)
    assert member.audit().leader == 2
    member.tick(9 * SECOND)
    audit = member.audit()
    assert (audit.role, audit.leader, audit.term) == ("follower", 0, BALLOT_OF_2)


def test_tick_before_the_deadline_does_nothing() -> None:
    member = start_member()
    member.tick(SECOND // 2)
    assert member.ready(0) is None


def test_witness_is_rejected() -> None:
    member = start_member()
    member.step(2, Promise(campaign(member), 0, 1, ENDLESS, ()), 3 * SECOND)
    next_ready(member)
    member.reconfigure(Members((1, 2, 3), witnesses=(3,)), 7, 3 * SECOND)
    assert RequestRejected(7, "this algorithm does not support witnesses", 1) in next_ready(member).events


def test_many_decided_slots_are_applied_in_batches() -> None:
    member = start_member(apply_entries=2)
    records = tuple(Record(0, slot, BALLOT_OF_2, b"x") for slot in range(1, 6))
    member.step(2, Accept(BALLOT_OF_2, 5, 1, records), 0)
    next_ready(member)
    assert [len(next_ready(member).committed) for _ in range(3)] == [2, 2, 1]


def test_snapshot_index_is_applied_retained_and_never_regresses() -> None:
    member = start_member()
    member.snapshot_received(2, Snapshot(7, 1, Members((1, 2, 3))), BALLOT_OF_2, 0)
    assert next_ready(member).snapshot is not None
    member.snapshot_received(2, Snapshot(6, 1, Members((1, 2, 3))), BALLOT_OF_2, 0)
    assert next_ready(member).snapshot is None
    assert member.audit().applied == 7
    member.step(2, Accept(BALLOT_OF_2, 7, 1, (Record(0, 8, BALLOT_OF_2, b"x"),)), 0)
    for index in (6, 8):
        with pytest.raises(LocalProtocolError, match="cannot create a snapshot at slot"):
            member.snapshot_at(index)
    assert member.snapshot_at(7).index == 7
