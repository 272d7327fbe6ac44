"""Single Multi-Paxos members fed with scripted messages, for cases that a cluster rarely reaches."""

from __future__ import annotations

import itertools
import random

import pytest

from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.consensus.paxos.leader import _Peer
from gateway.cluster.consensus.paxos.messages import Accept, Prepare, Promise
from gateway.cluster.consensus.paxos.multi import MultiPaxos
from gateway.cluster.consensus.paxos.settings import Settings
from gateway.cluster.consensus.paxos.slots import ENDLESS, Saved, SlotMemberships, Slots, ballot_of
from gateway.cluster.consensus.strategy import Kind, Members, Record, Snapshot
from gateway.core.errors import InvariantError, LocalProtocolError

MEMBERS = Members((1, 2, 3))
SECOND = 1_000_000_000
BALLOT_OF_2 = ballot_of(1, 2)


def start_member(saved: Saved | None = None) -> MultiPaxos:
    algorithm = PaxosAlgorithm(Settings())
    return algorithm.start(1, saved or algorithm.fold(MEMBERS), seed=1, now_ns=0)


def test_decided_slot_never_changes() -> None:
    slots = Slots()
    slots.accept(Record(0, 1, 5, b"x"))
    slots.accept(Record(0, 1, 6, b"y"))
    slots.committed = 1
    slots.accept(Record(0, 1, 7, b"y"))
    with pytest.raises(InvariantError, match="attempt to change decided slot 1"):
        slots.accept(Record(0, 1, 8, b"x"))


def test_record_of_another_algorithm_is_rejected() -> None:
    with pytest.raises(InvariantError, match="unexpected record of kind 17 in slot 3"):
        Saved(MEMBERS, window=4).add(Record(Kind.TRUNCATE, 3, 1))


def test_slots_covered_by_a_snapshot_are_not_replayed() -> None:
    saved = Saved(MEMBERS, window=4)
    saved.add(Record(Kind.BASE, 5, 1))
    saved.add(Record(0, 4, 1, b"old"))
    saved.add(Record(0, 7, 2, b"x"))
    assert [record.index for record in saved.slots.since(1)] == [7]
    assert saved.promised == 2


def test_pending_membership_change_survives_a_snapshot() -> None:
    rosters = SlotMemberships(MEMBERS, 4)
    saved = Saved(MEMBERS, window=4)
    new = Members((1, 2, 5))
    from_change = Record(Kind.MEMBERS, 3, 1, b"\x95\x93\x01\x02\x05\x90\x90\x90\x90")
    rosters.decide(from_change)
    assert (rosters.at(6).voters, rosters.at(7).voters) == (MEMBERS.voters, new.voters)
    saved.apply_snapshot(Snapshot(4, 1, MEMBERS, rosters.save(4)))
    assert (saved.memberships.at(6).voters, saved.memberships.at(7).voters) == (MEMBERS.voters, new.voters)
    assert rosters.save(2) == SlotMemberships(MEMBERS, 4).save(2), "at slot 2 the change was not decided"
    assert saved.memberships.may_lead(3, 7), "it may have to inform member 5"


def test_prepare_for_compacted_slots_gets_no_response() -> None:
    saved = Saved(MEMBERS, window=4)
    saved.apply_snapshot(Snapshot(5, 1, MEMBERS))
    member = start_member(saved)
    member.step(2, Prepare(BALLOT_OF_2, 5), 9 * SECOND)
    assert member.ready(0) is None
    member.step(2, Prepare(BALLOT_OF_2, 6), 9 * SECOND)
    ready = member.ready(0)
    assert ready is not None
    assert [envelope.message for envelope in ready.send_durable] == [Promise(BALLOT_OF_2, 5, 6, ENDLESS, ())]


def test_snapshot_is_accepted_only_with_current_ballot_and_newer_index() -> None:
    member = start_member()
    member.step(2, Accept(BALLOT_OF_2, 0, 1), 0)
    member.snapshot_received(3, Snapshot(7, 1, MEMBERS), ballot_of(0, 3), 0)
    assert member.audit().committed == 0
    member.snapshot_received(3, Snapshot(7, 1, MEMBERS), BALLOT_OF_2, 0)
    assert (member.audit().committed, member.audit().leader) == (7, 2)
    member.snapshot_received(2, Snapshot(6, 1, MEMBERS), BALLOT_OF_2, 0)
    assert member.audit().committed == 7
    with pytest.raises(LocalProtocolError, match="cannot create a snapshot at slot 8"):
        member.snapshot_at(8)


@pytest.mark.parametrize("seed", range(6))
def test_leader_tracks_contiguous_slots_of_each_member(seed: int) -> None:
    """Responses arrive in any order, and a restarted member reports fewer slots."""
    chance = random.Random(seed)
    peer, has, decided = _Peer(), set[int](), 0
    for _ in range(60):
        slots = tuple(chance.sample(range(decided + 1, decided + 8), chance.randrange(4)))
        if decided and chance.random() < 0.1:
            decided, has = chance.randrange(decided), set()
        elif chance.random() < 0.5:
            decided += chance.randrange(3)
        has = {slot for slot in has.union(slots) if slot > decided}
        peer.record_progress(slots, decided)
        contiguous = next(slot for slot in itertools.count(decided) if slot + 1 not in has)
        assert peer.held == contiguous
        assert peer.ahead == {slot for slot in has if slot > contiguous}


def test_partial_promises_keep_a_candidate_from_timing_out() -> None:
    """A candidate times out if no majority responds, but not because the responses are long."""
    for is_responding in (True, False):
        member = start_member()
        member.tick(3 * SECOND)
        ballot = member.audit().term
        if is_responding:
            for slot in range(1, 4):
                part = (Record(0, slot, BALLOT_OF_2, b"x"),)
                member.step(2, Promise(ballot, 0, slot, slot, part), 3 * SECOND + slot * SECOND // 4)
        member.tick(4 * SECOND)
        assert (member.audit().role == "candidate") == is_responding


def test_compaction_keeps_requested_and_unapplied_slots() -> None:
    """They are kept for members that lag slightly."""
    member = start_member()
    records = tuple(Record(0, slot, BALLOT_OF_2, b"%d" % slot) for slot in range(1, 6))
    member.step(2, Accept(BALLOT_OF_2, 5, 1, records), 0)
    ready = member.ready(0)
    assert ready is not None
    member.on_persisted(ready.id)
    assert member.ready(0) is not None
    for applied, kept_from in ((1, 2), (5, 4)):
        member.on_applied(applied)
        member.compact(3)
        assert [record.index for record in member._slots.since(1)] == list(range(kept_from, 6))
