"""A Raft member's memory is bounded, and an inconsistent log is rejected."""

from __future__ import annotations

import msgspec
import pytest

from gateway.cluster.consensus.log_view import OVERHEAD_BYTES, LogView
from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.raft.messages import Append, Appended, ReadIndexRequest
from gateway.cluster.consensus.raft.progress import Progress
from gateway.cluster.consensus.raft.saved import Saved
from gateway.cluster.consensus.strategy import Kind, Members, Record, Snapshot
from gateway.core.errors import InvariantError, LocalProtocolError
from tests.cluster.consensus.stage import Stage
from tests.cluster.consensus.steps import audit_of, do, send, with_leader

MEMBERS = Members((1, 2, 3))


def entry(index: int, term: int = 1, data: bytes = b"x") -> Record:
    return Record(Kind.COMMAND, index, term, data)


def make_third_member_lag(stage: Stage) -> None:
    """Make member 3 miss twenty entries, which the leader then evicts from memory."""
    do(stage.crash(3))
    do(stage.lose_messages())
    for number in range(20):
        do(stage.propose(1, f"{number}" * 50))
        do(stage.deliver_all(1, 2))
    do(stage.lose_messages())
    do(stage.start(3))


def test_evicted_entries_are_sent_from_the_log() -> None:
    stage = with_leader(1, 2, 3, memory_bytes=500, message_bytes=300)
    make_third_member_lag(stage)
    assert stage.actors[1].strategy._core.log.view.first > 2
    do(stage.reign(1, 200, 2, 3))
    assert audit_of(stage, 3).applied == 21


def test_stale_loaded_entries_are_not_sent() -> None:
    """They may be from an earlier term, in which the log was different."""
    stage = with_leader(1, 2, 3, memory_bytes=500, message_bytes=300)
    make_third_member_lag(stage)
    leader, loads = stage.actors[1], []
    leader._load = loads.append
    do(stage.reign(1, 200, 2, 3))
    (load,) = loads
    entries = leader.book().entries
    right = [entries[index] for index in range(load.first, load.first + 3)]
    stale = [msgspec.structs.replace(record, term=9) for record in right]
    for late, loaded in ((load, stale), (msgspec.structs.replace(load, first=load.first + 1), right[1:])):
        leader.strategy.entries_loaded(late, loaded, stage.now_ns)
        do(leader.pump())
        assert not [
            message
            for _, to, message in stage.in_flight
            if to == 3 and isinstance(message, Append) and message.entries
        ]
        (load,) = loads[-1:]
    leader.strategy.entries_loaded(load, right, stage.now_ns)
    do(leader.pump())
    assert [
        message.entries for _, to, message in stage.in_flight if to == 3 and isinstance(message, Append)
    ] == [tuple(right)]


def test_snapshot_is_sent_if_entries_cannot_be_loaded() -> None:
    stage = with_leader(1, 2, 3, memory_bytes=500)
    make_third_member_lag(stage)
    leader = stage.actors[1]
    log, leader.log = leader.log, []
    lines = [*do(stage.send_heartbeat(1)), *do(stage.deliver_all())]
    assert "1 wants a snapshot for 3, which has 1" in lines
    leader.strategy.snapshot_sent(3, is_taken=False)
    lines = [*do(leader.pump()), *do(stage.deliver_all())]
    assert "1 wants a snapshot for 3, which has 1" in lines  # the failed transfer is retried
    leader.log = log
    do(stage.compact(1))
    # The snapshot arrives but its acknowledgement is lost; the next heartbeat detects that.
    do(stage.snapshot(1, 3))
    do(stage.lose_messages())
    do(stage.reign(1, 200, 2, 3))
    assert audit_of(stage, 3).applied == 21
    leader.strategy.snapshot_sent(3, is_taken=True)  # a late result is ignored
    do(stage.propose(1, "more"))
    do(stage.deliver_all())
    assert audit_of(stage, 3).last == 22


def test_entries_are_applied_from_the_log_after_a_restart() -> None:
    stage = with_leader(1, 2, 3, memory_bytes=500)
    make_third_member_lag(stage)
    do(stage.crash(1, 2))
    do(stage.start(1))
    do(stage.start(2))
    do(stage.elect(1, 2))
    do(stage.deliver_all())
    assert audit_of(stage, 1).applied == 22


def test_proposals_beyond_undecided_limit_are_rejected_until_commit() -> None:
    stage = with_leader(1, 2, 3, undecided_bytes=300, memory_bytes=100)
    while not (lines := do(stage.propose(1, "x" * 50)))[0].startswith("1 refuses"):
        pass
    assert "bytes are already undecided, the limit is 300" in lines[0]
    do(stage.deliver_all())
    assert do(stage.propose(1, "y"))[0].endswith("y")


def test_reads_beyond_the_limit_are_rejected() -> None:
    stage = with_leader(1, 2, 3, reads_max=1)
    do(stage.read(1, 7))
    assert do(stage.read(1, 8)) == ["1 refuses #8: 1 reads are already pending"]
    do(stage.lose_messages())
    send(stage, 2, 1, ReadIndexRequest(1, 9))
    assert stage.in_flight[-1][2].index == 0


def test_entries_sent_to_an_unreachable_member_are_resent() -> None:
    stage = with_leader(1, 2, 3)
    do(stage.propose(1, "x"))
    do(stage.lose_messages())
    stage.actors[1].strategy.unreachable(2)
    do(stage.actors[1].pump())
    do(stage.deliver_all())
    assert audit_of(stage, 1).committed == 2


def test_acknowledgements_from_before_a_log_loss_are_ignored() -> None:
    progress = Progress(10, in_flight_max=4)
    progress.handle_response(Appended(1, 9, 1), 0)
    progress.handle_response(Appended(1, 3, 2, losses=1), 0)
    progress.handle_response(Appended(1, 9, 3), 0)
    assert progress.match == 3


def test_committed_entry_is_never_overwritten() -> None:
    """No correct leader would request that."""
    stage = with_leader(1, 2, 3)
    do(stage.send_heartbeat(1))
    do(stage.deliver_all())
    core = stage.actors[2].strategy._core
    with pytest.raises(InvariantError, match="cannot truncate entry 1: entries up to"):
        core.log.truncate(1)
    with pytest.raises(InvariantError, match="term went backwards from 1 to 0"):
        core.set_state(0, 0)
    send(stage, 1, 2, Append(1, 0, 0, 1, 1, (entry(1, data=b"other"),)))
    assert stage.actors[2].book().entries[1].data == b""


def test_snapshot_of_unapplied_entry_is_rejected() -> None:
    with pytest.raises(LocalProtocolError, match="cannot snapshot entry 9"):
        with_leader(1, 2, 3).actors[1].strategy.snapshot_at(9)


# Log replay


def recovered_state(*records: Record) -> Saved:
    recovered = Saved(MEMBERS, memory_bytes_max=1000)
    for record in records:
        recovered.add(record)
    return recovered


def test_log_with_a_gap_or_unknown_record_is_rejected() -> None:
    with pytest.raises(InvariantError, match="3 of term 1 cannot follow entry 1 of term 1"):
        recovered_state(entry(1), entry(3))
    with pytest.raises(InvariantError, match="2 of term 1 cannot follow entry 1 of term 2"):
        recovered_state(entry(1, 2), entry(2, 1))
    with pytest.raises(InvariantError, match="unexpected record of kind 30"):
        recovered_state(Record(30, 1, 1))


def test_gap_between_snapshot_and_log_is_rejected() -> None:
    with pytest.raises(InvariantError, match="begins after entry 6, but the snapshot ends at 4"):
        recovered_state(entry(7)).apply_snapshot(Snapshot(4, 1, MEMBERS))


def test_compacted_log_continues_after_its_snapshot() -> None:
    recovered = recovered_state(entry(7), entry(8), entry(9))
    recovered.apply_snapshot(Snapshot(8, 1, Members((4, 5))))
    assert (recovered.log.view.base, recovered.log.view.last, recovered.log.membership.now) == (
        8,
        9,
        Members((4, 5)),
    )


def test_log_that_ends_before_its_snapshot_restarts_after_it() -> None:
    recovered = recovered_state(entry(1), entry(2))
    recovered.apply_snapshot(Snapshot(8, 2, MEMBERS))
    assert (recovered.log.view.base, recovered.log.view.last, recovered.log.is_superseded) == (8, 8, True)


def test_truncation_can_reach_before_the_start_of_the_log() -> None:
    recovered = recovered_state(entry(7), entry(8), Record(Kind.TRUNCATE, 5, 2), entry(5, 2), entry(6, 2))
    assert (recovered.log.view.base, recovered.log.view.last, recovered.log.view.last_term) == (4, 6, 2)


def test_membership_changes_are_recovered_from_the_log() -> None:
    change = Record(Kind.MEMBERS, 2, 1, encode_members(Members((1, 2))))
    recovered = recovered_state(entry(1), change, entry(3))
    assert [recovered.log.membership.at(index) for index in (1, 2, 3)] == [
        MEMBERS,
        Members((1, 2)),
        Members((1, 2)),
    ]
    assert recovered_state(entry(1), change, Record(Kind.TRUNCATE, 2, 2)).log.membership.now == MEMBERS


def test_memory_is_trimmed_from_the_front_up_to_the_applied_index() -> None:
    view = LogView()
    view.append([entry(index, data=b"x" * 36) for index in range(1, 11)])
    assert view.bytes == 10 * (36 + OVERHEAD_BYTES)
    view.trim(10, 10_000)
    assert view.first == 1
    view.trim(2, 500)
    assert view.first == 3
    view.trim(10, 500)
    assert view.bytes <= 375
    assert view.read(1, 10, 1000) is None
    assert view.term_of(1) == 1
    view.compact(1)
    view.compact(1)
    assert view.term_of(0) is None


def test_conflict_at_the_base_moves_the_match_point_before_it() -> None:
    """A snapshot is then sent. A leader that assumed its first entry matched used to resend it forever."""
    view = LogView(base=3, base_term=2)
    view.append((entry(4, 2),))
    assert view.last_possible_match(4, 2) == (4, 2)
    assert view.last_possible_match(4, 1) == (2, 0)
    assert view.last_possible_match(3, 1) == (2, 0)
