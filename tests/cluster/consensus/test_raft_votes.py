"""Words of Raft that come late, twice or for nothing: what a member answers, and what it counts."""

from __future__ import annotations

from typing import Any

from gateway.cluster.consensus.raft.messages import Append, Appended, TakeOver, Vote, Voted
from gateway.cluster.consensus.strategy import Kind, Members, Record, Snapshot
from tests.cluster.consensus.stage import ELECTION_NS, Stage
from tests.cluster.consensus.steps import begin_with, do, led, send, staged, told


def answer(stage: Stage, sender: int, to: int, message: object) -> Any:
    """What a member says to a message, first of all."""
    before = len(stage.under_way)
    send(stage, sender, to, message)
    answers = [message for _, receiver, message in stage.under_way[before:] if receiver == sender]
    return answers[0] if answers else None


def patient(stage: Stage) -> Stage:
    """Nobody was heard for long enough, so that votes are free."""
    stage.now_ns += 2 * ELECTION_NS
    return stage


def candidate(stage: Stage) -> None:
    """Member 1, in term 1, with its own vote only."""
    do(stage.campaign(1))
    do(stage.deliver("1-2"))
    do(stage.deliver("2-1"))
    do(stage.lose_messages())
    assert (told(stage, 1).role, told(stage, 1).term) == ("candidate", 1)


def test_a_vote_that_got_lost_is_given_again_and_to_nobody_else() -> None:
    stage = patient(staged(1, 2, 3))
    assert answer(stage, 3, 2, Vote(5, 0, 0)) == Voted(5, is_granted=True)
    written = len(stage.actors[2].log)
    assert told(stage, 2).voted_for == 3
    assert stage.actors[2].strategy.deadline_ns() >= stage.now_ns + ELECTION_NS  # it gives it some time
    do(stage.wait(290))
    assert answer(stage, 3, 2, Vote(5, 0, 0)) == Voted(5, is_granted=True)
    assert stage.actors[2].strategy.deadline_ns() >= stage.now_ns + ELECTION_NS
    assert answer(stage, 1, 2, Vote(5, 9, 5)) == Voted(5, is_granted=False)
    assert len(stage.actors[2].log) == written


def test_a_trial_takes_no_vote() -> None:
    stage = patient(staged(1, 2, 3))
    send(stage, 1, 2, Vote(1, 0, 0))
    for term in (0, 1):
        trial = Vote(term, 0, 0, is_trial=True)
        assert answer(stage, 3, 2, trial) == Voted(1, is_granted=False, is_trial=True)
    patient(stage)
    assert answer(stage, 3, 2, Vote(2, 0, 0, is_trial=True)) == Voted(2, is_granted=True, is_trial=True)
    assert (told(stage, 2).term, told(stage, 2).voted_for) == (1, 1)


def test_whoever_is_asked_for_a_trial_of_its_own_term_has_still_its_vote() -> None:
    stage = staged(1, 2, 3)
    send(stage, 1, 2, Append(1, 0, 0, 0, 1))
    patient(stage)
    assert answer(stage, 3, 2, Vote(1, 0, 0, is_trial=True)) == Voted(1, is_granted=False, is_trial=True)
    assert told(stage, 2).voted_for == 0
    assert [record.kind for record in stage.actors[2].log] == [Kind.STATE]


def test_a_vote_of_an_earlier_term_counts_no_more() -> None:
    """Else two members could lead one term, each with votes of some other."""
    stage = staged(1, 2, 3, 4, 5)
    do(stage.campaign(1))
    for node in (2, 3):
        send(stage, node, 1, Voted(1, is_granted=True, is_trial=True))
    assert (told(stage, 1).role, told(stage, 1).term) == ("candidate", 1)
    patient(stage)
    do(stage.campaign(1))
    for node in (2, 3):
        send(stage, node, 1, Voted(2, is_granted=True, is_trial=True))
    assert (told(stage, 1).role, told(stage, 1).term) == ("candidate", 2)
    for node in (2, 3, 4, 5):
        send(stage, node, 1, Voted(1, is_granted=True))
    assert told(stage, 1).role == "candidate"
    for node in (2, 3):
        send(stage, node, 1, Voted(2, is_granted=True))
    assert told(stage, 1).role == "leader"


def test_answers_to_a_trial_are_no_votes() -> None:
    stage = staged(1, 2, 3)
    candidate(stage)
    for is_granted in (True, False):
        for node in (2, 3):
            send(stage, node, 1, Voted(1, is_granted=is_granted, is_trial=True))
            assert told(stage, 1).role == "candidate"


def test_a_late_answer_to_a_trial_elects_nobody() -> None:
    stage = staged(1, 2, 3)
    send(stage, 2, 1, Append(1, 0, 0, 0, 1))
    do(stage.campaign(1))
    assert told(stage, 1).role == "trial"
    send(stage, 2, 1, Append(1, 0, 0, 0, 2))
    send(stage, 3, 1, Voted(2, is_granted=True, is_trial=True))
    assert (told(stage, 1).role, told(stage, 1).term) == ("follower", 1)


def test_whoever_is_refused_by_a_majority_waits() -> None:
    stage = staged(1, 2, 3)
    do(stage.campaign(1))
    assert told(stage, 1).role == "trial"
    for node in (2, 3):
        send(stage, node, 1, Voted(0, is_granted=False, is_trial=True))
    assert told(stage, 1).role == "follower"
    stage = staged(1, 2, 3)
    candidate(stage)
    for node in (2, 3):
        send(stage, node, 1, Voted(1, is_granted=False))
    assert (told(stage, 1).role, told(stage, 1).term) == ("follower", 1)


def test_a_heartbeat_confirms_no_more_than_was_compared() -> None:
    """What stands behind it may be of somebody who leads no more, and be written over."""
    stage = staged(1, 2, 3)
    begin_with(stage, 2, [1, 1, 1])
    for previous in (1, 3):
        assert answer(stage, 3, 2, Append(2, previous, 1, 0, 7)) == Appended(2, previous, 7)


def test_a_snapshot_of_an_earlier_term_is_left() -> None:
    """Whoever sent it leads no more."""
    stage = staged(1, 2, 3)
    send(stage, 1, 2, Append(5, 0, 0, 0, 1))
    do(stage.lose_messages())
    stage.actors[2].strategy.snapshot_received(3, Snapshot(9, 4, Members((1, 2, 3))), 4, stage.now_ns)
    do(stage.actors[2].pump())
    assert (told(stage, 2).leader, told(stage, 2).committed, stage.under_way) == (1, 0, [])


def test_a_snapshot_of_a_newer_leader_ends_what_was_before() -> None:
    stage = led(1, 2, 3)
    stage.laws.on_decided = None  # nobody has what the snapshot stands for
    for term, (node, leader) in enumerate([(1, 2), (3, 1)], 5):
        actor = stage.actors[node]
        snapshot = Snapshot(9, 4, Members((1, 2, 3)))
        actor.strategy.snapshot_received(leader, snapshot, term, stage.now_ns)
        do(actor.pump())
        now = told(stage, node)
        assert (now.role, now.term, now.leader) == ("follower", term, leader)
        assert stage.under_way[-1] == (node, leader, Appended(term, 9, 0))


def test_whoever_cannot_lead_says_too_that_nobody_does() -> None:
    stage = staged(1, 2, 3, witnesses=(3,))
    do(stage.elect(1, 2, 3))
    do(stage.settle())
    assert told(stage, 3).leader == 1
    do(stage.campaign(3))
    assert (told(stage, 3).role, told(stage, 3).leader) == ("follower", 0)


def test_entries_are_confirmed_though_a_heartbeat_comes_right_behind_them() -> None:
    stage = led(1, 2, 3)
    strategy = stage.actors[2].strategy
    for entries in ((Record(Kind.COMMAND, 2, 1, b"x"),), ()):
        strategy.step(1, Append(1, 1, 1, 1, 5, entries), stage.now_ns)
    do(stage.actors[2].pump())
    assert (2, 1, Appended(1, 2, 5)) in stage.under_way


def test_only_the_leader_of_now_names_who_takes_over() -> None:
    stage = staged(1, 2, 3)
    send(stage, 1, 2, Append(5, 0, 0, 0, 1))
    for sender, term in ((3, 5), (1, 4)):
        send(stage, sender, 2, TakeOver(term))
        assert (told(stage, 2).role, told(stage, 2).term) == ("follower", 5)
    send(stage, 1, 2, TakeOver(5))
    assert (told(stage, 2).role, told(stage, 2).term) == ("candidate", 6)


def test_whoever_lost_entries_has_all_once_its_leader_knew_of_that() -> None:
    """Before, more may be decided with what it confirmed before the loss; its vote could forget that."""
    stage = led(1, 2, 3)
    do(stage.lose(3))
    do(stage.hold(3))
    send(stage, 1, 3, Append(1, 0, 0, 1, 5, tuple(stage.actors[1].book().entries.values()), losses=1))
    send(stage, 1, 3, Append(1, 1, 1, 1, 6, losses=1))
    assert told(stage, 3).quarantined, "it may be gone with the next power cut"
    do(stage.persist(3))
    send(stage, 1, 3, TakeOver(1))
    assert told(stage, 3).role == "follower"
    for losses, is_quarantined in ((0, True), (1, False)):
        send(stage, 1, 3, Append(1, 1, 1, 1, 6, losses=losses))
        assert told(stage, 3).quarantined == is_quarantined


def test_whoever_is_elected_leads_once_its_own_vote_is_durable() -> None:
    """Else a crash could let it vote for somebody else, and two lead in one term."""
    stage = staged(1, 2, 3)
    do(stage.hold(1))
    do(stage.campaign(1))
    send(stage, 2, 1, Voted(1, is_granted=True, is_trial=True))
    for node in (2, 3):
        send(stage, node, 1, Voted(1, is_granted=True))
    assert (told(stage, 1).role, told(stage, 1).term) == ("candidate", 1)
    do(stage.persist(1))
    assert told(stage, 1).role == "leader"
