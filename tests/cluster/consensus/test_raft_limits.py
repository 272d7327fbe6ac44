"""What a Raft member keeps in memory is bounded, and a log that makes no sense is refused."""

from __future__ import annotations

import msgspec
import pytest

from gateway.cluster.consensus.log_view import OVERHEAD_BYTES, LogView
from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.raft.messages import Append, Appended, AskRead
from gateway.cluster.consensus.raft.progress import Progress
from gateway.cluster.consensus.raft.saved import Saved
from gateway.cluster.consensus.strategy import Kind, Members, Record, Snapshot
from gateway.core.errors import InvariantError, LocalProtocolError
from tests.cluster.consensus.stage import Stage
from tests.cluster.consensus.steps import do, led, send, told

MEMBERS = Members((1, 2, 3))


def entry(index: int, term: int = 1, data: bytes = b"x") -> Record:
    return Record(Kind.COMMAND, index, term, data)


def behind(stage: Stage) -> None:
    """Member 3 lacks twenty entries, which are no longer in the leader's memory."""
    do(stage.crash(3))
    do(stage.lose_messages())
    for number in range(20):
        do(stage.propose(1, f"{number}" * 50))
        do(stage.settle(1, 2))
    do(stage.lose_messages())
    do(stage.start(3))


def test_what_is_no_longer_in_memory_is_sent_from_the_log() -> None:
    stage = led(1, 2, 3, memory_bytes=500, message_bytes=300)
    behind(stage)
    assert stage.actors[1].strategy._core.log.view.first > 2
    do(stage.reign(1, 200, 2, 3))
    assert told(stage, 3).applied == 21


def test_what_comes_from_the_log_too_late_is_not_sent() -> None:
    """It may be for an earlier term, in which the log was another one."""
    stage = led(1, 2, 3, memory_bytes=500, message_bytes=300)
    behind(stage)
    leader, loads = stage.actors[1], []
    leader._load = loads.append
    do(stage.reign(1, 200, 2, 3))
    (load,) = loads
    entries = leader.book().entries
    right = [entries[index] for index in range(load.first, load.first + 3)]
    wrong = [msgspec.structs.replace(one, term=9) for one in right]
    for late, found in ((load, wrong), (msgspec.structs.replace(load, first=load.first + 1), right[1:])):
        leader.strategy.entries_loaded(late, found, stage.now_ns)
        do(leader.pump())
        assert not [
            one for _, to, one in stage.under_way if to == 3 and isinstance(one, Append) and one.entries
        ]
        (load,) = loads[-1:]
    leader.strategy.entries_loaded(load, right, stage.now_ns)
    do(leader.pump())
    assert [one.entries for _, to, one in stage.under_way if to == 3 and isinstance(one, Append)] == [
        tuple(right)
    ]


def test_where_the_log_cannot_give_it_a_snapshot_goes() -> None:
    stage = led(1, 2, 3, memory_bytes=500)
    behind(stage)
    leader = stage.actors[1]
    log, leader.log = leader.log, []
    lines = [*do(stage.beat(1)), *do(stage.settle())]
    assert "1 wants a snapshot for 3, which has 1" in lines
    leader.strategy.snapshot_sent(3, is_taken=False)
    lines = [*do(leader.pump()), *do(stage.settle())]
    assert "1 wants a snapshot for 3, which has 1" in lines  # it failed, and is tried again
    leader.log = log
    do(stage.compact(1))
    # The snapshot comes, but the word that it did is lost: the next heartbeat finds out.
    do(stage.snapshot(1, 3))
    do(stage.lose_messages())
    do(stage.reign(1, 200, 2, 3))
    assert told(stage, 3).applied == 21
    leader.strategy.snapshot_sent(3, is_taken=True)  # late, and of no interest any more
    do(stage.propose(1, "more"))
    do(stage.settle())
    assert told(stage, 3).last == 22


def test_after_a_start_entries_are_applied_from_the_log() -> None:
    stage = led(1, 2, 3, memory_bytes=500)
    behind(stage)
    do(stage.crash(1, 2))
    do(stage.start(1))
    do(stage.start(2))
    do(stage.elect(1, 2))
    do(stage.settle())
    assert told(stage, 1).applied == 22


def test_more_than_so_much_undecided_is_refused_until_some_is_decided() -> None:
    stage = led(1, 2, 3, undecided_bytes=300, memory_bytes=100)
    while not (lines := do(stage.propose(1, "x" * 50)))[0].startswith("1 refuses"):
        pass
    assert "bytes are undecided already, at most 300" in lines[0]
    do(stage.settle())
    assert do(stage.propose(1, "y"))[0].endswith("y")


def test_more_than_so_many_reads_are_refused() -> None:
    stage = led(1, 2, 3, reads_max=1)
    do(stage.read(1, 7))
    assert do(stage.read(1, 8)) == ["1 refuses #8: 1 reads wait already"]
    do(stage.lose_messages())
    send(stage, 2, 1, AskRead(1, 9))
    assert stage.under_way[-1][2].index == 0


def test_what_was_sent_to_an_unreachable_member_is_sent_again() -> None:
    stage = led(1, 2, 3)
    do(stage.propose(1, "x"))
    do(stage.lose_messages())
    stage.actors[1].strategy.unreachable(2)
    do(stage.actors[1].pump())
    do(stage.settle())
    assert told(stage, 1).committed == 2


def test_answers_from_before_a_loss_count_for_nothing() -> None:
    progress = Progress(10, in_flight_max=4)
    progress.answered(Appended(1, 9, 1), 0)
    progress.answered(Appended(1, 3, 2, losses=1), 0)
    progress.answered(Appended(1, 9, 3), 0)
    assert progress.match == 3


def test_a_decided_entry_is_never_written_over() -> None:
    """A leader that wants it is none of ours."""
    stage = led(1, 2, 3)
    do(stage.beat(1))
    do(stage.settle())
    core = stage.actors[2].strategy._core
    with pytest.raises(InvariantError, match="entry 1 is decided"):
        core.log.truncate(1)
    with pytest.raises(InvariantError, match="term 0 after 1"):
        core.set_state(0, 0)
    send(stage, 1, 2, Append(1, 0, 0, 1, 1, (entry(1, data=b"other"),)))
    assert stage.actors[2].book().entries[1].data == b""


def test_no_snapshot_is_made_of_what_is_not_applied() -> None:
    with pytest.raises(LocalProtocolError, match="no snapshot can be made of entry 9"):
        led(1, 2, 3).actors[1].strategy.snapshot_at(9)


# The log as it is read


def saved(*records: Record) -> Saved:
    found = Saved(MEMBERS, memory_bytes_max=1000)
    for record in records:
        found.add(record)
    return found


def test_a_log_with_a_hole_or_a_strange_record_is_refused() -> None:
    with pytest.raises(InvariantError, match="3 of term 1 behind 1 of 1"):
        saved(entry(1), entry(3))
    with pytest.raises(InvariantError, match="2 of term 1 behind 1 of 2"):
        saved(entry(1, 2), entry(2, 1))
    with pytest.raises(InvariantError, match="a record of kind 30"):
        saved(Record(30, 1, 1))


def test_entries_between_a_snapshot_and_the_log_must_not_be_missing() -> None:
    with pytest.raises(InvariantError, match="begins behind entry 6, the snapshot ends at 4"):
        saved(entry(7)).settle(Snapshot(4, 1, MEMBERS))


def test_a_log_that_was_cut_off_in_front_goes_on_behind_its_snapshot() -> None:
    found = saved(entry(7), entry(8), entry(9))
    found.settle(Snapshot(8, 1, Members((4, 5))))
    assert (found.log.view.base, found.log.view.last, found.log.membership.now) == (8, 9, Members((4, 5)))


def test_a_log_that_ends_before_its_snapshot_begins_again_behind_it() -> None:
    found = saved(entry(1), entry(2))
    found.settle(Snapshot(8, 2, MEMBERS))
    assert (found.log.view.base, found.log.view.last, found.log.is_void) == (8, 8, True)


def test_a_truncation_reaches_behind_what_is_left_of_the_log() -> None:
    found = saved(entry(7), entry(8), Record(Kind.TRUNCATE, 5, 2), entry(5, 2), entry(6, 2))
    assert (found.log.view.base, found.log.view.last, found.log.view.last_term) == (4, 6, 2)


def test_changes_of_members_are_found_again() -> None:
    change = Record(Kind.MEMBERS, 2, 1, encode_members(Members((1, 2))))
    found = saved(entry(1), change, entry(3))
    assert [found.log.membership.at(index) for index in (1, 2, 3)] == [
        MEMBERS,
        Members((1, 2)),
        Members((1, 2)),
    ]
    assert saved(entry(1), change, Record(Kind.TRUNCATE, 2, 2)).log.membership.now == MEMBERS


def test_memory_is_trimmed_in_front_and_never_beyond_what_is_applied() -> None:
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


def test_logs_that_differ_where_ours_begins_agree_in_front_of_it() -> None:
    """So a snapshot follows. A leader that took its first entry for equal sent the same again for ever."""
    view = LogView(base=3, base_term=2)
    view.append((entry(4, 2),))
    assert view.agrees_below(4, 2) == (4, 2)
    assert view.agrees_below(4, 1) == (2, 0)
    assert view.agrees_below(3, 1) == (2, 0)
