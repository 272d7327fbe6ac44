"""How a Raft member handles late, duplicate and irrelevant messages."""

from __future__ import annotations

from typing import Any

from gateway.cluster.consensus.raft.messages import Append, Appended, TimeoutNow, Vote, Voted
from gateway.cluster.consensus.strategy import Kind, Members, Record, Snapshot
from tests.cluster.consensus.stage import ELECTION_NS, Stage
from tests.cluster.consensus.steps import audit_of, do, make_stage, send, start_with_log, with_leader


def first_response(stage: Stage, sender: int, to: int, message: object) -> Any:
    """Send a message to a member and return its first response, if any."""
    before = len(stage.in_flight)
    send(stage, sender, to, message)
    responses = [message for _, receiver, message in stage.in_flight[before:] if receiver == sender]
    return responses[0] if responses else None


def after_election_timeout(stage: Stage) -> Stage:
    """Advance the clock past the election timeout, so that members are willing to vote."""
    stage.now_ns += 2 * ELECTION_NS
    return stage


def make_candidate(stage: Stage) -> None:
    """Make member 1 a candidate in term 1, with only its own vote."""
    do(stage.campaign(1))
    do(stage.deliver("1-2"))
    do(stage.deliver("2-1"))
    do(stage.lose_messages())
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("candidate", 1)


def test_vote_is_granted_again_only_to_the_same_candidate() -> None:
    stage = after_election_timeout(make_stage(1, 2, 3))
    assert first_response(stage, 3, 2, Vote(5, 0, 0)) == Voted(5, is_granted=True)
    written = len(stage.actors[2].log)
    assert audit_of(stage, 2).voted_for == 3
    # voting resets the election timer
    assert stage.actors[2].strategy.deadline_ns() >= stage.now_ns + ELECTION_NS
    do(stage.wait(290))
    assert first_response(stage, 3, 2, Vote(5, 0, 0)) == Voted(5, is_granted=True)
    assert stage.actors[2].strategy.deadline_ns() >= stage.now_ns + ELECTION_NS
    assert first_response(stage, 1, 2, Vote(5, 9, 5)) == Voted(5, is_granted=False)
    assert len(stage.actors[2].log) == written


def test_pre_vote_does_not_change_term_or_vote() -> None:
    stage = after_election_timeout(make_stage(1, 2, 3))
    send(stage, 1, 2, Vote(1, 0, 0))
    for term in (0, 1):
        pre_vote = Vote(term, 0, 0, is_trial=True)
        assert first_response(stage, 3, 2, pre_vote) == Voted(1, is_granted=False, is_trial=True)
    after_election_timeout(stage)
    assert first_response(stage, 3, 2, Vote(2, 0, 0, is_trial=True)) == Voted(
        2, is_granted=True, is_trial=True
    )
    assert (audit_of(stage, 2).term, audit_of(stage, 2).voted_for) == (1, 1)


def test_pre_vote_for_the_current_term_does_not_use_up_the_vote() -> None:
    stage = make_stage(1, 2, 3)
    send(stage, 1, 2, Append(1, 0, 0, 0, 1))
    after_election_timeout(stage)
    assert first_response(stage, 3, 2, Vote(1, 0, 0, is_trial=True)) == Voted(
        1, is_granted=False, is_trial=True
    )
    assert audit_of(stage, 2).voted_for == 0
    assert [record.kind for record in stage.actors[2].log] == [Kind.STATE]


def test_vote_from_an_earlier_term_is_ignored() -> None:
    """Otherwise two members could lead the same term, each with votes from other terms."""
    stage = make_stage(1, 2, 3, 4, 5)
    do(stage.campaign(1))
    for node in (2, 3):
        send(stage, node, 1, Voted(1, is_granted=True, is_trial=True))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("candidate", 1)
    after_election_timeout(stage)
    do(stage.campaign(1))
    for node in (2, 3):
        send(stage, node, 1, Voted(2, is_granted=True, is_trial=True))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("candidate", 2)
    for node in (2, 3, 4, 5):
        send(stage, node, 1, Voted(1, is_granted=True))
    assert audit_of(stage, 1).role == "candidate"
    for node in (2, 3):
        send(stage, node, 1, Voted(2, is_granted=True))
    assert audit_of(stage, 1).role == "leader"


def test_pre_vote_responses_do_not_count_as_votes() -> None:
    stage = make_stage(1, 2, 3)
    make_candidate(stage)
    for is_granted in (True, False):
        for node in (2, 3):
            send(stage, node, 1, Voted(1, is_granted=is_granted, is_trial=True))
            assert audit_of(stage, 1).role == "candidate"


def test_late_pre_vote_response_is_ignored() -> None:
    stage = make_stage(1, 2, 3)
    send(stage, 2, 1, Append(1, 0, 0, 0, 1))
    do(stage.campaign(1))
    assert audit_of(stage, 1).role == "trial"
    send(stage, 2, 1, Append(1, 0, 0, 0, 2))
    send(stage, 3, 1, Voted(2, is_granted=True, is_trial=True))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("follower", 1)


def test_candidate_rejected_by_a_majority_becomes_follower() -> None:
    stage = make_stage(1, 2, 3)
    do(stage.campaign(1))
    assert audit_of(stage, 1).role == "trial"
    for node in (2, 3):
        send(stage, node, 1, Voted(0, is_granted=False, is_trial=True))
    assert audit_of(stage, 1).role == "follower"
    stage = make_stage(1, 2, 3)
    make_candidate(stage)
    for node in (2, 3):
        send(stage, node, 1, Voted(1, is_granted=False))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("follower", 1)


def test_heartbeat_response_acknowledges_only_matched_entries() -> None:
    """Later entries may come from a former leader and be overwritten."""
    stage = make_stage(1, 2, 3)
    start_with_log(stage, 2, [1, 1, 1])
    for previous in (1, 3):
        assert first_response(stage, 3, 2, Append(2, previous, 1, 0, 7)) == Appended(2, previous, 7)


def test_snapshot_from_an_earlier_term_is_ignored() -> None:
    """Its sender is no longer the leader."""
    stage = make_stage(1, 2, 3)
    send(stage, 1, 2, Append(5, 0, 0, 0, 1))
    do(stage.lose_messages())
    stage.actors[2].strategy.snapshot_received(3, Snapshot(9, 4, Members((1, 2, 3))), 4, stage.now_ns)
    do(stage.actors[2].pump())
    assert (audit_of(stage, 2).leader, audit_of(stage, 2).committed, stage.in_flight) == (1, 0, [])


def test_snapshot_from_a_newer_leader_makes_the_member_follow_it() -> None:
    stage = with_leader(1, 2, 3)
    stage.laws.on_decided = None  # no member has the entries that the snapshot covers
    for term, (node, leader) in enumerate([(1, 2), (3, 1)], 5):
        actor = stage.actors[node]
        snapshot = Snapshot(9, 4, Members((1, 2, 3)))
        actor.strategy.snapshot_received(leader, snapshot, term, stage.now_ns)
        do(actor.pump())
        now = audit_of(stage, node)
        assert (now.role, now.term, now.leader) == ("follower", term, leader)
        assert stage.in_flight[-1] == (node, leader, Appended(term, 9, 0))


def test_witness_reports_no_leader_after_election_timeout() -> None:
    stage = make_stage(1, 2, 3, witnesses=(3,))
    do(stage.elect(1, 2, 3))
    do(stage.deliver_all())
    assert audit_of(stage, 3).leader == 1
    do(stage.campaign(3))
    assert (audit_of(stage, 3).role, audit_of(stage, 3).leader) == ("follower", 0)


def test_entries_are_acknowledged_although_a_heartbeat_follows() -> None:
    stage = with_leader(1, 2, 3)
    strategy = stage.actors[2].strategy
    for entries in ((Record(Kind.COMMAND, 2, 1, b"x"),), ()):
        strategy.step(1, Append(1, 1, 1, 1, 5, entries), stage.now_ns)
    do(stage.actors[2].pump())
    assert (2, 1, Appended(1, 2, 5)) in stage.in_flight


def test_only_the_current_leader_can_transfer_leadership() -> None:
    stage = make_stage(1, 2, 3)
    send(stage, 1, 2, Append(5, 0, 0, 0, 1))
    for sender, term in ((3, 5), (1, 4)):
        send(stage, sender, 2, TimeoutNow(term))
        assert (audit_of(stage, 2).role, audit_of(stage, 2).term) == ("follower", 5)
    send(stage, 1, 2, TimeoutNow(5))
    assert (audit_of(stage, 2).role, audit_of(stage, 2).term) == ("candidate", 6)


def test_quarantine_ends_once_caught_up_with_a_leader_aware_of_the_loss() -> None:
    """Until then, entries may be committed on its earlier acknowledgements, and its vote could lose them."""
    stage = with_leader(1, 2, 3)
    do(stage.lose(3))
    do(stage.hold(3))
    send(stage, 1, 3, Append(1, 0, 0, 1, 5, tuple(stage.actors[1].book().entries.values()), losses=1))
    send(stage, 1, 3, Append(1, 1, 1, 1, 6, losses=1))
    assert audit_of(stage, 3).quarantined, "it may be gone with the next power cut"
    do(stage.persist(3))
    send(stage, 1, 3, TimeoutNow(1))
    assert audit_of(stage, 3).role == "follower"
    for losses, is_quarantined in ((0, True), (1, False)):
        send(stage, 1, 3, Append(1, 1, 1, 1, 6, losses=losses))
        assert audit_of(stage, 3).quarantined == is_quarantined


def test_candidate_leads_only_once_its_own_vote_is_durable() -> None:
    """Otherwise it could vote again after a crash, and two members could lead the same term."""
    stage = make_stage(1, 2, 3)
    do(stage.hold(1))
    do(stage.campaign(1))
    send(stage, 2, 1, Voted(1, is_granted=True, is_trial=True))
    for node in (2, 3):
        send(stage, node, 1, Voted(1, is_granted=True))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("candidate", 1)
    do(stage.persist(1))
    assert audit_of(stage, 1).role == "leader"
