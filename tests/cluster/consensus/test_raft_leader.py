"""A Raft leader's bookkeeping: leases, acknowledgements and failed snapshots."""

from __future__ import annotations

from gateway.cluster.consensus.raft.messages import Append, Appended
from gateway.cluster.consensus.raft.progress import Progress, ReplicationMode
from gateway.cluster.consensus.strategy import Members
from tests.cluster.consensus.stage import ELECTION_NS
from tests.cluster.consensus.steps import audit_of, do, make_stage, send, with_leader


def test_lease_expires_when_another_leader_could_be_elected() -> None:
    stage = with_leader(1, 2, 3, lease_reads=True, drift_ppm=0)
    do(stage.send_heartbeat(1))
    sent_ns = stage.now_ns
    do(stage.deliver_all())
    do(stage.wait(100))
    do(stage.tick(1))  # this heartbeat is lost
    do(stage.lose_messages())
    stage.now_ns = sent_ns + ELECTION_NS - 1
    assert do(stage.read(1, 7)) == ["1 reads #7 at 1"]
    stage.now_ns += 1
    assert do(stage.read(1, 8)) == []


def test_no_lease_starts_after_a_leadership_transfer() -> None:
    """The target may already be the leader when late heartbeat responses arrive."""
    stage = with_leader(1, 2, 3, lease_reads=True)
    do(stage.send_heartbeat(1))
    do(stage.deliver("1-"))
    do(stage.transfer(1, 2))
    do(stage.deliver("3-1"))
    assert do(stage.read(1, 7)) == []


def test_no_lease_starts_before_the_leader_commits_an_entry() -> None:
    """More entries may be committed than the new leader knows."""
    stage = with_leader(1, 2, 3, lease_reads=True)
    do(stage.propose(1, "x"))
    do(stage.deliver_all())
    do(stage.elect(2, 1, 3))
    do(stage.hold(1, 3))
    do(stage.deliver())
    do(stage.send_heartbeat(2))
    do(stage.deliver_all())
    assert audit_of(stage, 2).committed == 1
    assert do(stage.read(2, 7)) == []


def test_probing_frees_the_in_flight_window() -> None:
    """The lost entries are resent, possibly in smaller messages."""
    progress = Progress(1, in_flight_max=1)
    progress.handle_response(Appended(1, 1, 1), 0)
    progress.sent(9)
    progress.probe()
    progress.handle_response(Appended(1, 3, 2), 0)
    assert progress.may_send()


def test_replication_recovers_if_follower_loses_a_snapshot() -> None:
    """Rejections from before the snapshot arrived are ignored."""
    progress = Progress(5, in_flight_max=1)
    progress.wait_for_snapshot()
    progress.handle_response(Appended(1, 3, 6, is_refused=True), 3)
    progress.snapshot_taken(7)
    for round_, pace in ((7, ReplicationMode.SNAPSHOT), (8, ReplicationMode.PROBE)):
        progress.handle_response(Appended(1, 3, round_, is_refused=True), 3)
        assert progress.mode is pace
    assert progress.next == 4


def test_replication_resumes_although_snapshot_acknowledgement_is_lost() -> None:
    stage = with_leader(1, 2, 3)
    do(stage.crash(3))
    for text in "ab":
        do(stage.propose(1, text))
        do(stage.deliver_all(1, 2))
    do(stage.compact(1))
    do(stage.lose_messages())
    do(stage.start(3))
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())
    do(stage.propose(1, "c"))
    do(stage.snapshot(1, 3))
    do(stage.lose_messages())
    do(stage.reign(1, 200, 2, 3))
    assert audit_of(stage, 3).applied == 4


def test_acknowledgement_from_an_earlier_term_is_ignored() -> None:
    """The entries may have been overwritten since."""
    stage = with_leader(1, 2, 3)
    send(stage, 2, 1, Appended(7, 0, 0, is_refused=True))
    do(stage.elect(1, 2, 3))
    do(stage.lose_messages())
    term = audit_of(stage, 1).term
    assert term > 7
    stage.laws.on_decided = None  # member 2 only claims to have the entries
    for confirmed, committed in ((1, 1), (term, 2)):
        send(stage, 2, 1, Appended(confirmed, 2, 9))
        assert audit_of(stage, 1).committed == committed


def test_removed_witness_gets_no_data_and_is_no_longer_a_witness() -> None:
    stage = make_stage(1, 2, 3, witnesses=(3,))
    do(stage.elect(1, 2, 3))
    do(stage.deliver_all())
    do(stage.change(1, 1, 2))
    do(stage.propose(1, "secret"))
    for _, to, message in stage.in_flight:
        if to == 3 and isinstance(message, Append):
            assert all(entry.data != b"secret" for entry in message.entries)
    do(stage.deliver_all())
    assert audit_of(stage, 1).members == Members((1, 2))
