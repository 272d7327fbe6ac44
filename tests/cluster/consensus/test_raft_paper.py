"""Raft, tested against statements in Ongaro's dissertation.

Each docstring gives the section of "Consensus: Bridging Theory and Practice" (2014). `transcripts` shows what
goes wrong if a rule is violated.
"""

from __future__ import annotations

import msgspec
import pytest

from gateway.cluster.consensus.raft.messages import Append, Appended, Vote, Voted
from gateway.cluster.consensus.raft.saved import Promise
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import Kind, Members, Record
from tests.cluster.consensus.stage import ELECTION_NS, MS
from tests.cluster.consensus.steps import audit_of, do, make_stage, send, start_with_log, with_leader

# Elections


def test_server_remains_follower_while_it_receives_rpcs_from_a_leader() -> None:
    """Section 3.4."""
    stage = with_leader(1, 2, 3)
    for _ in range(20):
        do(stage.reign(1, 100, 2, 3))
        for number in (2, 3):
            do(stage.tick(number))
            assert audit_of(stage, number).role == "follower"
    assert audit_of(stage, 1).term == 1


def test_candidate_increments_term_votes_for_itself_and_requests_votes() -> None:
    """Section 3.4, after a successful pre-vote (section 9.6)."""
    stage = make_stage(1, 2, 3)
    do(stage.campaign(1))
    do(stage.deliver("1-2"))
    do(stage.deliver("2-1"))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term, audit_of(stage, 1).voted_for) == (
        "candidate",
        1,
        1,
    )
    votes = [(to, message) for _, to, message in stage.in_flight if isinstance(message, Vote)]
    assert [to for to, vote in votes if not vote.is_trial] == [2, 3]


@pytest.mark.parametrize(("term", "role"), [(1, "follower"), (2, "follower"), (0, "candidate")])
def test_candidate_yields_to_a_leader_whose_term_is_at_least_as_large(term: int, role: str) -> None:
    """Section 3.4: "if the term in the RPC is smaller [...] the candidate rejects the RPC and continues"."""
    stage = make_stage(1, 2, 3)
    do(stage.campaign(1))
    do(stage.deliver("1-2"))
    do(stage.deliver("2-1"))
    do(stage.lose_messages())
    send(stage, 3, 1, Append(term, 0, 0, 0, 1))
    assert audit_of(stage, 1).role == role
    (_, _, response) = stage.in_flight[-1]
    assert isinstance(response, Appended)
    assert (response.is_refused, response.term) == (role == "candidate", max(term, 1))


def test_split_vote_times_out_and_starts_a_new_election() -> None:
    """Section 3.4."""
    stage = make_stage(1, 2)
    do(stage.campaign(1))
    do(stage.expire_election_timeout(2))
    do(stage.deliver_all())
    assert {audit_of(stage, number).role for number in (1, 2)} <= {"candidate", "follower"}
    do(stage.elect(2, 1))
    assert (audit_of(stage, 2).role, audit_of(stage, 2).term) == ("leader", 2)


def test_election_timeouts_are_chosen_randomly_from_a_fixed_interval() -> None:
    """Section 3.4."""
    stage = make_stage(*range(1, 30))
    waits = [actor.strategy.deadline_ns() for actor in stage.actors.values()]
    assert len(set(waits)) == len(waits)
    assert min(waits) >= ELECTION_NS
    assert max(waits) < 2 * ELECTION_NS


@pytest.mark.parametrize(
    ("own", "other", "votes"),
    [
        ([1, 1], [1, 2], True),
        ([1, 2], [1, 1, 1], False),
        ([1, 1], [1, 1, 1], True),
        ([1, 1], [1], False),
        ([1], [1], True),
    ],
)
def test_the_voter_denies_its_vote_if_its_own_log_is_more_up_to_date(
    own: list[int], other: list[int], *, votes: bool
) -> None:
    """Section 3.6.1: the last term is compared first, then the length."""
    stage = make_stage(1, 2, 3)
    start_with_log(stage, 2, own)
    stage.now_ns += 2 * ELECTION_NS
    send(stage, 3, 2, Vote(5, len(other), other[-1]))
    (_, _, response) = stage.in_flight[-1]
    assert response == Voted(5, is_granted=votes)


def test_partitioned_server_does_not_increment_its_term() -> None:
    """Section 9.6."""
    stage = with_leader(1, 2, 3)
    for _ in range(5):
        do(stage.campaign(3))
        do(stage.lose_messages())
    assert audit_of(stage, 3).term == 1


def test_request_vote_is_ignored_while_a_leader_is_active() -> None:
    """Section 4.2.3: "within the minimum election timeout of hearing from a current leader"."""
    stage = with_leader(1, 2, 3)
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())
    do(stage.wait(299))
    send(stage, 3, 2, Vote(9, 100, 8))
    assert (audit_of(stage, 2).term, audit_of(stage, 2).leader) == (1, 1)
    do(stage.wait(2))
    send(stage, 3, 2, Vote(9, 100, 8))
    assert (audit_of(stage, 2).term, audit_of(stage, 2).voted_for) == (9, 3)


def test_leader_without_a_majority_steps_down_after_election_timeout() -> None:
    """Section 6.2."""
    stage = with_leader(1, 2, 3)
    for _ in range(20):
        do(stage.send_heartbeat(1))
        do(stage.lose_messages())
        if audit_of(stage, 1).role != "leader":
            break
    assert audit_of(stage, 1).role == "follower"
    assert 300 * MS <= stage.now_ns - 600 * MS <= 700 * MS


# The log


def test_leader_appends_command_and_replicates_it_in_parallel() -> None:
    """Section 3.5."""
    stage = with_leader(1, 2, 3)
    stage.hold(1)
    assert do(stage.propose(1, "x")) == ["1 writes 2/1 x"]
    assert [to for _, to, message in stage.in_flight if isinstance(message, Append)] == [2, 3]


def test_leader_retries_until_all_followers_store_all_entries() -> None:
    """Section 3.5."""
    stage = with_leader(1, 2, 3)
    do(stage.crash(3))
    for number in range(10):
        do(stage.propose(1, f"{number}"))
        do(stage.reign(1, 100, 2, 3))
    do(stage.start(3))
    do(stage.reign(1, 100, 2, 3))
    assert stage.actors[3].book().entries == stage.actors[1].book().entries


LEADER = (1, 1, 1, 4, 4, 5, 5, 6, 6, 6)


@pytest.mark.parametrize(
    "terms",
    [
        (1, 1, 1, 4, 4, 5, 5, 6, 6),
        (1, 1, 1, 4),
        (1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6),
        (1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7),
        (1, 1, 1, 4, 4, 4, 4),
        (1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3),
    ],
    ids="abcdef",
)
def test_leader_overwrites_inconsistent_follower_logs(
    terms: tuple[int, ...],
) -> None:
    """Section 3.5, with the logs of figure 3.6 (figure 7 of the extended paper)."""
    stage = make_stage(1, 2, 3)
    start_with_log(stage, 1, LEADER)
    start_with_log(stage, 3, LEADER)
    start_with_log(stage, 2, terms)
    stage.actors[1].log.append(Record(Kind.STATE, 0, 7, msgspec.msgpack.encode(Promise())))
    do(stage.start(1))
    do(stage.elect(1, 3))
    assert audit_of(stage, 1).term == 8
    do(stage.deliver_all())
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())
    entries = {number: stage.actors[number].book().entries for number in (1, 2)}
    assert entries[1] == entries[2]
    assert [entry.term for entry in entries[2].values()] == [*LEADER, 8]


def test_leader_with_a_stale_term_reverts_to_follower() -> None:
    """Section 3.3."""
    stage = with_leader(1, 2, 3)
    send(stage, 2, 1, Appended(7, 0, 0, is_refused=True))
    assert (audit_of(stage, 1).role, audit_of(stage, 1).term) == ("follower", 7)


def test_request_with_a_stale_term_is_rejected() -> None:
    """Section 3.3."""
    stage = with_leader(1, 2, 3)
    send(stage, 2, 1, Appended(7, 0, 0, is_refused=True))
    do(stage.lose_messages())
    send(stage, 3, 1, Vote(6, 100, 6))
    send(stage, 3, 1, Append(6, 0, 0, 0, 1, (Record(Kind.COMMAND, 1, 6, b"stale"),)))
    assert [message for _, _, message in stage.in_flight] == [
        Voted(7, is_granted=False),
        Appended(7, 0, 1, is_refused=True),
    ]


def test_the_commit_index_can_safely_be_reinitialized_to_zero_on_a_restart() -> None:
    """Section 3.8."""
    stage = with_leader(1, 2, 3)
    do(stage.propose(1, "x"))
    do(stage.deliver_all())
    do(stage.crash(1, 2, 3))
    for number in (1, 2, 3):
        do(stage.start(number))
        assert audit_of(stage, number).committed == 0
    do(stage.elect(2, 1, 3))
    assert "2 applies 2/1 x" in do(stage.deliver_all())


# Members


def test_joint_consensus_requires_old_and_new_majorities() -> None:
    """Section 4.3."""
    stage = with_leader(1, 2, 3)
    do(stage.change(1, 1, 4, 5))
    do(stage.deliver_all(1, 4, 5))
    do(stage.send_heartbeat(1))
    do(stage.deliver_all(1, 4, 5))
    assert audit_of(stage, 1).committed == 1
    do(stage.deliver_all(1, 2))
    assert audit_of(stage, 1).members == Members((1, 4, 5))
    assert audit_of(stage, 1).committed >= 2


def test_removed_leader_steps_down_once_new_configuration_is_committed() -> None:
    """Section 4.2.2."""
    stage = with_leader(1, 2, 3)
    do(stage.change(1, 2, 3))
    assert audit_of(stage, 1).role == "leader"
    do(stage.deliver_all())
    assert (audit_of(stage, 1).role, audit_of(stage, 1).members) == ("follower", Members((2, 3)))
    do(stage.elect(3, 2))
    assert audit_of(stage, 3).role == "leader"


def test_vote_is_granted_to_a_candidate_outside_the_configuration() -> None:
    """Section 4.1."""
    stage = make_stage(1, 2, 3)
    stage.now_ns += 2 * ELECTION_NS
    send(stage, 9, 2, Vote(1, 0, 0))
    assert stage.in_flight[-1] == (2, 9, Voted(1, is_granted=True))


@pytest.mark.parametrize(
    ("wanted", "reason"),
    [
        (Members(()), "no voters"),
        (Members((1, 2, 2)), "a duplicate voter"),
        (Members((0, 1)), "number that is not above 0"),
        (Members((1, 2), learners=(2,)), "member 2 as both voter and learner"),
        (Members((1, 2, 3), witnesses=(4,)), "a witness that is not a voter"),
        (Members((3,), witnesses=(3,)), "only witnesses"),
        (Members((1, 2, 3), witnesses=(3,)), "member 3 cannot become or stop being a witness"),
    ],
)
def test_invalid_membership_change_is_rejected_with_a_reason(wanted: Members, reason: str) -> None:
    stage = with_leader(1, 2, 3)
    actor = stage.actors[1]
    actor.strategy.reconfigure(wanted, 5, stage.now_ns)
    (line,) = do(actor.pump())
    assert line.startswith("1 refuses #5")
    assert reason in line


def test_a_witness_gets_no_commands_and_never_leads() -> None:
    stage = make_stage(1, 2, 3, witnesses=(3,))
    do(stage.elect(1, 2, 3))
    do(stage.deliver_all())
    do(stage.propose(1, "secret"))
    do(stage.deliver_all())
    assert [entry.data for entry in stage.actors[3].book().entries.values()] == [b"", b""]
    assert do(stage.elect(3, 1, 2)) == ["3 is not elected"]
    do(stage.elect(1, 3))  # its vote counts
    assert audit_of(stage, 1).role == "leader"
    assert "cannot lead" in do(stage.transfer(1, 3))[0]


# Transfer of leadership


def test_the_prior_leader_stops_accepting_new_client_requests() -> None:
    """Section 3.10. It also "updates the target server's log" and sends TimeoutNow."""
    stage = with_leader(1, 2, 3)
    do(stage.propose(1, "x"))
    do(stage.lose_messages())
    do(stage.transfer(1, 2))
    assert do(stage.propose(1, "y")) == ["1 refuses #0: leadership is being transferred to member 2"]
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())
    assert (audit_of(stage, 2).role, audit_of(stage, 2).term) == ("leader", 2)
    assert audit_of(stage, 1).role == "follower"
    assert stage.actors[2].book().entries[2].data == b"x"


def test_leader_accepts_requests_again_after_a_failed_transfer() -> None:
    """Section 3.10."""
    stage = with_leader(1, 2, 3)
    do(stage.crash(2))
    do(stage.transfer(1, 2))
    do(stage.reign(1, 350, 3))
    assert do(stage.propose(1, "y")) == ["1 writes 2/1 y"]
    assert do(stage.transfer(1, 1)) == ["1 refuses #0: member 1 is already the leader"]


# Reads


def test_one_heartbeat_round_serves_all_accumulated_reads() -> None:
    """Section 6.4."""
    stage = with_leader(1, 2, 3)
    reader = stage.actors[1].strategy
    for number in range(1, 6):
        reader.read_index(number, stage.now_ns)
    do(stage.actors[1].pump())
    assert len(stage.in_flight) == 2
    assert [line for line in do(stage.deliver_all()) if "reads" in line] == [
        f"1 reads #{number} at 1" for number in range(1, 6)
    ]


def test_partitioned_leader_serves_no_reads() -> None:
    """Section 6.4: "it would return stale results"."""
    stage = with_leader(1, 2, 3)
    do(stage.read(1, 7))
    do(stage.lose_messages())
    do(stage.elect(2, 3))
    do(stage.deliver_all(2, 3))
    lines = [
        line for _ in range(20) if audit_of(stage, 1).role == "leader" for line in do(stage.send_heartbeat(1))
    ]
    assert "1 refuses #7: this member is no longer the leader" in lines
    assert not any("reads" in line for line in lines)


def test_follower_requests_the_read_index_from_the_leader() -> None:
    """Section 6.4, including the case in which the leader does not respond."""
    stage = with_leader(1, 2, 3, reads_max=1)
    assert do(stage.read(2, 7)) == []
    assert do(stage.read(2, 8)) == ["2 refuses #8: 1 reads are already pending"]
    do(stage.lose_messages())
    assert do(stage.campaign(2))[0] == "2 refuses #7: the leader did not respond"
    assert do(stage.read(2, 9)) == ["2 refuses #9: there is no leader"]
    do(stage.lose_messages())
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())


def test_lease_is_the_election_timeout_reduced_by_clock_drift() -> None:
    """Section 6.4.1, with clocks that may drift in both directions."""
    settings = Settings(election_ns=1_000_000, drift_ppm=100_000)
    assert settings.lease_ns == 818_181  # 0.9 / 1.1
    assert Settings(election_ns=1_000_000, drift_ppm=0).lease_ns == 1_000_000


# Snapshots


def test_follower_discards_a_log_superseded_by_a_snapshot() -> None:
    """Section 5.1."""
    stage = with_leader(1, 2, 3)
    do(stage.crash(3))
    for text in "abc":
        do(stage.propose(1, text))
        do(stage.deliver_all(1, 2))
    do(stage.compact(1))
    do(stage.lose_messages())
    do(stage.start(3))
    lines = [*do(stage.send_heartbeat(1)), *do(stage.deliver_all())]
    assert "1 wants a snapshot for 3, which has 1" in lines
    assert "3 begins behind 4/1" in do(stage.snapshot(1, 3))
    do(stage.propose(1, "d"))
    do(stage.deliver_all())
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())
    assert audit_of(stage, 3).applied == 5
    do(stage.crash(3))
    do(stage.start(3))
    assert (audit_of(stage, 3).last, audit_of(stage, 3).committed) == (5, 4)


def test_entries_following_the_snapshot_are_still_valid_and_must_be_retained() -> None:
    """Section 5.1."""
    stage = with_leader(1, 2, 3)
    do(stage.compact(1))
    do(stage.propose(1, "a"))
    do(stage.deliver("1-2"))
    do(stage.snapshot(1, 2))
    assert audit_of(stage, 2).last == 2
