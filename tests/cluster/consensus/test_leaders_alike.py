"""What Raft and Zab have in common: how a leader feeds its followers, and what those confirm."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from gateway.cluster.consensus.raft import messages as raft_messages
from gateway.cluster.consensus.raft.messages import Appended, Voted
from gateway.cluster.consensus.strategy import Load, Members, Record, Refused, Snapshot
from gateway.cluster.consensus.zab import messages as zab_messages
from gateway.cluster.consensus.zab.messages import Ack, AckEpoch, FollowerInfo, NewEpoch
from gateway.core.errors import LocalProtocolError
from tests.cluster.consensus.dialects import RAFT, ZAB, Dialect
from tests.cluster.consensus.stage import Stage
from tests.cluster.consensus.steps import do, send, told

both = pytest.mark.parametrize("dialect", [RAFT, ZAB], ids=["raft", "zab"])


def led(dialect: Dialect, **settings: Any) -> tuple[Stage, int, list[int]]:
    """Three members with a leader, whose first entry is everywhere. Who leads, and who follows."""
    stage = Stage("alike")
    if dialect is RAFT:
        do(stage.begin(1, 2, 3, **settings))
    else:
        do(stage.begin_with(dialect, 1, 2, 3, **settings))
    do(stage.pass_time(1000))
    do(stage.settle())
    (leader,) = [number for number in stage.actors if told(stage, number).role == "leader"]
    return stage, leader, [number for number in stage.actors if number != leader]


def entries_for(stage: Stage, node: int) -> list[tuple[Record, ...]]:
    """Those of each message that is on its way to a member."""
    return [message.entries for _, to, message in stage.under_way if to == node and _has_entries(message)]


def _has_entries(message: Any) -> bool:
    return bool(getattr(message, "entries", ()))


@both
def test_a_follower_gets_no_more_messages_at_once_than_allowed(dialect: Dialect) -> None:
    """Else all that a slow one lacks stands in memory."""
    stage, leader, (slow, _) = led(dialect, in_flight_max=2, message_bytes=1)
    for text in "abcde":
        do(stage.propose(leader, text))
    sent = entries_for(stage, slow)
    assert [[entry.data for entry in entries] for entries in sent] == [[b"a"], [b"b"]]
    stage.under_way = [one for one in stage.under_way if one[1] == slow and _has_entries(one[2])][:1]
    do(stage.deliver(f"{leader}-{slow}"))
    do(stage.deliver(f"{slow}-{leader}"))
    assert [[entry.data for entry in entries] for entries in entries_for(stage, slow)] == [[b"c"]]


@both
def test_one_message_at_a_time_goes_out_until_the_logs_agree(dialect: Dialect) -> None:
    stage, leader, (lost, _) = led(dialect, message_bytes=1)
    do(stage.crash(lost))
    for text in "abcde":
        do(stage.propose(leader, text))
    stage.actors[leader].strategy.unreachable(lost)
    do(stage.lose_messages())
    do(stage.actors[leader].pump())
    assert [[entry.data for entry in entries] for entries in entries_for(stage, lost)] == [[b"a"]]


def behind(dialect: Dialect) -> tuple[Stage, int, int, Load]:
    """A follower lacks what its leader wants from the log. Who leads, who lacks it, what is wanted."""
    stage, leader, (lost, other) = led(dialect, memory_bytes=500, message_bytes=300)
    do(stage.crash(lost))
    for number in range(20):
        do(stage.propose(leader, f"{number}" * 50))
        do(stage.settle(leader, other))
    do(stage.lose_messages())
    loads: list[Load] = []
    stage.actors[leader]._load = loads.append  # type: ignore[method-assign]  # stood in for
    do(stage.start(lost))
    do(stage.pass_time(400))
    do(stage.lose_messages())
    return stage, leader, lost, loads[-1]


@both
def test_what_comes_from_the_log_too_late_is_not_sent(dialect: Dialect) -> None:
    """It may be of an earlier term, in which the log was another one."""
    stage, leader, lost, load = behind(dialect)
    actor = stage.actors[leader]
    loads: list[Load] = []
    actor._load = loads.append  # type: ignore[method-assign]  # stood in for
    entries = actor.book().entries
    right = [entries[index] for index in range(load.first, load.first + 3)]
    wrong = [msgspec.structs.replace(one, term=9) for one in right]
    for late, found in ((load, wrong), (msgspec.structs.replace(load, first=load.first + 1), right[1:])):
        actor.strategy.entries_loaded(late, found, stage.now_ns)
        do(actor.pump())
        assert not entries_for(stage, lost)
        (load,) = loads  # asked for once more
        loads.clear()
    actor.strategy.entries_loaded(load, right, stage.now_ns)
    do(actor.pump())
    assert entries_for(stage, lost)[0] == tuple(right)


@both
def test_whoever_is_to_take_over_first_gets_everything(dialect: Dialect) -> None:
    stage, leader, (heir, _) = led(dialect)
    do(stage.propose(leader, "x"))
    before = len(stage.under_way)
    do(stage.transfer(leader, heir))
    assert len(stage.under_way) == before
    assert do(stage.propose(leader, "y")) == [f"{leader} refuses #0: member {heir} is taking over"]
    assert told(stage, leader).role == "leader"
    do(stage.pass_time(200))
    assert told(stage, heir).role == "leader"
    assert stage.actors[heir].book().entries[2].data == b"x"


@both
def test_a_heartbeat_confirms_nothing_that_waits_for_the_disk(dialect: Dialect) -> None:
    """A power cut could take it back after it was decided."""
    stage, leader, (slow, _) = led(dialect)
    do(stage.hold(slow))
    do(stage.propose(leader, "x"))
    do(stage.deliver(f"{leader}-{slow}"))
    do(stage.lose_messages())
    do(stage.wait(50))
    do(stage.tick(leader))
    assert do(stage.deliver(f"{leader}-{slow}"))
    assert do(stage.deliver(f"{slow}-{leader}"))
    assert (told(stage, slow).last, told(stage, leader).committed) == (2, 1)
    do(stage.persist(slow))
    do(stage.wait(50))
    do(stage.tick(leader))
    do(stage.settle(leader, slow))
    assert told(stage, leader).committed == 2


@both
def test_a_snapshot_is_made_of_what_is_applied_and_not_compacted(dialect: Dialect) -> None:
    stage, leader, _ = led(dialect)
    for text in "ab":
        do(stage.propose(leader, text))
        do(stage.settle())
    do(stage.propose(leader, "c"))
    strategy = stage.actors[leader].strategy
    strategy.compact(2)
    assert [strategy.snapshot_at(index).index for index in (2, 3)] == [2, 3]
    for index in (1, 4):
        with pytest.raises(LocalProtocolError, match=f"no snapshot can be made of entry {index}"):
            strategy.snapshot_at(index)
    strategy.compact(4)  # not applied yet, and so needed
    stage.actors[leader]._load = pytest.fail  # type: ignore[method-assign]  # stood in for
    assert f"{leader} applies 4/{told(stage, leader).term} c" in do(stage.settle())


@both
def test_what_is_compacted_while_it_is_read_is_sent_as_a_snapshot(dialect: Dialect) -> None:
    stage, leader, lost, load = behind(dialect)
    actor = stage.actors[leader]
    found = [actor.book().entries[index] for index in range(load.first, load.first + 3)]
    actor.strategy.compact(load.first)
    actor.strategy.entries_loaded(load, found, stage.now_ns)
    assert f"{leader} wants a snapshot for {lost}, which has 1" in do(actor.pump())
    assert not entries_for(stage, lost)


@both
def test_what_is_still_to_be_applied_stays_in_memory(dialect: Dialect) -> None:
    """Else it is read back from the disk a moment later."""
    stage, leader, (follower, other) = led(dialect, memory_bytes=100, message_bytes=1, in_flight_max=5)
    do(stage.crash(other))
    stage.actors[follower]._load = pytest.fail  # type: ignore[method-assign]  # stood in for
    for text in "abcde":
        do(stage.propose(leader, text * 50))
    do(stage.deliver(f"{leader}-{follower}"))
    confirmed = [one for one in stage.under_way if one[0] == follower]
    assert len(confirmed) == 5
    for place, one in enumerate(confirmed, 2):
        stage.under_way = [one]
        do(stage.deliver())
        do(stage.wait(50))
        do(stage.tick(leader))
        do(stage.deliver(f"{leader}-{follower}"))
        assert told(stage, follower).applied == place


@both
def test_a_follower_that_compacted_more_than_it_is_known_to_have_is_no_riddle(dialect: Dialect) -> None:
    """What it confirmed was lost on the way: it is sent again, and begins in front of its log."""
    stage, leader, (follower, other) = led(dialect)
    do(stage.propose(leader, "x"))
    do(stage.deliver(f"{leader}-"))
    do(stage.deliver(f"{other}-"))
    do(stage.wait(50))
    do(stage.tick(leader))
    do(stage.deliver(f"{leader}-{follower}"))
    do(stage.lose_messages())
    do(stage.compact(follower))
    do(stage.crash(other))
    stage.actors[leader].strategy.unreachable(follower)
    do(stage.propose(leader, "y"))
    do(stage.settle())
    assert told(stage, leader).committed == 3


@both
def test_whoever_is_alone_reads_without_asking(dialect: Dialect) -> None:
    stage = Stage("alone")
    do(stage.begin(1) if dialect is RAFT else stage.begin_with(dialect, 1))
    do(stage.pass_time(500))
    assert do(stage.read(1, 7)) == ["1 reads #7 at 1"]


@both
def test_answers_of_somebody_who_takes_no_part_change_nothing(dialect: Dialect) -> None:
    """He may have been left out meanwhile."""
    stage, leader, (follower, _) = led(dialect)
    term = told(stage, leader).term
    answers = {
        "raft": (Appended(term, 1, 9), Appended(term, 1, 9, is_refused=True), Voted(term, is_granted=True)),
        "zab": (FollowerInfo(term), Ack(term, 1, 9), Ack(term, 1, 9, is_behind=True), AckEpoch(term, 1, 1)),
    }
    for node in (leader, follower):
        before = told(stage, node)
        for answer in answers["raft" if dialect is RAFT else "zab"]:
            send(stage, 9, node, answer)
        assert told(stage, node) == before
    assert not any(to == 9 and isinstance(message, NewEpoch) for _, to, message in stage.under_way)


@both
def test_what_makes_no_sense_is_passed_over(dialect: Dialect) -> None:
    stage, leader, (follower, _) = led(dialect)
    before = told(stage, leader)
    ask = (raft_messages if dialect is RAFT else zab_messages).AskRead(before.term, 7)
    for sender, message in ((follower, "what is this"), (leader, ask)):
        send(stage, sender, leader, message)
        assert not stage.under_way
        assert told(stage, leader) == before


@both
def test_what_is_decided_does_not_count_as_undecided(dialect: Dialect) -> None:
    """It stays in memory for members that are a little behind."""
    stage, leader, _ = led(dialect, memory_bytes=1000, undecided_bytes=1100)
    for _ in range(8):
        do(stage.propose(leader, "x" * 36))
        do(stage.settle())
    do(stage.propose(leader, "y" * 500))
    assert do(stage.propose(leader, "z"))[0].startswith(f"{leader} writes")
    do(stage.propose(leader, "y" * 1000))
    assert "bytes are undecided already" in do(stage.propose(leader, "z"))[0]


@both
def test_members_change_once_the_last_change_is_decided_whatever_it_was(dialect: Dialect) -> None:
    stage, leader, _ = led(dialect)
    do(stage.change(leader, 1, 2, 3, learners=(4,)))
    assert do(stage.change(leader, 1, 2)) == [f"{leader} refuses #0: another change is under way"]


@both
def test_old_members_are_left_out_once_both_sets_have_decided_that(dialect: Dialect) -> None:
    """An entry before it that is decided says nothing of the change."""
    stage, leader, (stays, _) = led(dialect)
    do(stage.propose(leader, "x"))
    do(stage.deliver(f"{leader}-{stays}"))
    do(stage.change(leader, leader, stays))
    do(stage.deliver(f"{stays}-{leader}"))
    assert (told(stage, leader).committed, told(stage, leader).members.outgoing) == (2, (1, 2, 3))
    do(stage.settle())
    assert told(stage, leader).members == Members((leader, stays))


@both
def test_what_is_decided_stays_so_while_new_members_have_less(dialect: Dialect) -> None:
    stage, leader, _ = led(dialect, message_bytes=1)
    for text in "abc":
        do(stage.propose(leader, text))
    do(stage.settle())
    do(stage.change(leader, leader, 4, 5))
    for _ in range(20):
        do(stage.pass_time(10, leader, 4, 5))
        do(stage.lose_messages())
        assert told(stage, leader).committed >= 4


@both
def test_members_can_change_again_as_soon_as_they_have(dialect: Dialect) -> None:
    stage, leader, _ = led(dialect)
    for learners in ((4,), (), (4,)):
        do(stage.change(leader, 1, 2, 3, learners=learners))
        do(stage.settle())
        assert told(stage, leader).members.learners == learners


@both
def test_a_leader_that_is_left_out_ends(dialect: Dialect) -> None:
    stage, leader, rest = led(dialect)
    do(stage.change(leader, *rest))
    do(stage.settle())
    assert told(stage, leader).role != "leader"
    do(stage.pass_time(1000))
    assert [told(stage, node).role for node in rest].count("leader") == 1


@both
def test_whoever_does_not_lead_says_who_does(dialect: Dialect) -> None:
    stage, leader, (follower, _) = led(dialect)
    strategy = stage.actors[follower].strategy
    strategy.propose(b"x", 7, stage.now_ns)
    assert strategy.ready(stage.now_ns).events == (Refused(7, "this member does not lead", leader),)


@both
def test_nobody_takes_over_who_is_no_voter(dialect: Dialect) -> None:
    stage, leader, _ = led(dialect)
    (line,) = do(stage.transfer(leader, 9))
    assert line.startswith(f"{leader} refuses #0: member 9 cannot lead")


@both
def test_a_follower_reads_once_and_hears_why_where_it_cannot(dialect: Dialect) -> None:
    stage, leader, (follower, _) = led(dialect)
    do(stage.read(follower, 7))
    assert f"{follower} reads #7 at 1" in do(stage.settle())
    do(stage.read(follower, 8))
    do(stage.lose_messages())
    do(stage.wait(700))
    assert f"{follower} refuses #8: the leader did not answer" in do(stage.tick(follower))
    read_at = (raft_messages if dialect is RAFT else zab_messages).ReadAt
    strategy = stage.actors[follower].strategy
    strategy.step(leader, read_at(told(stage, leader).term, 8, 1), stage.now_ns)
    assert not any(" reads " in line for line in do(stage.actors[follower].pump())), "it was given up"


@both
def test_a_read_that_its_leader_refuses_is_refused(dialect: Dialect) -> None:
    stage, leader, (follower, _) = led(dialect)
    do(stage.read(follower, 7))
    actor = stage.actors[follower]
    read_at = (raft_messages if dialect is RAFT else zab_messages).ReadAt
    actor.strategy.step(leader, read_at(told(stage, leader).term, 7, 0), stage.now_ns)
    assert do(actor.pump()) == [f"{follower} refuses #7: the leader cannot answer now"]


@both
def test_reads_end_with_the_leader_that_was_asked(dialect: Dialect) -> None:
    stage, leader, _ = led(dialect)
    do(stage.read(leader, 7))
    do(stage.lose_messages())
    lines = [line for _ in range(20) for line in (*do(stage.beat(leader)), *do(stage.lose_messages()))]
    assert f"{leader} refuses #7: this member leads no more" in lines


@both
def test_where_the_log_cannot_give_entries_a_snapshot_goes(dialect: Dialect) -> None:
    stage, leader, lost, load = behind(dialect)
    stage.actors[leader].strategy.entries_loaded(load, (), stage.now_ns)
    assert f"{leader} wants a snapshot for {lost}, which has 1" in do(stage.actors[leader].pump())


@both
def test_entries_behind_a_snapshot_of_what_is_there_stay(dialect: Dialect) -> None:
    """They were confirmed, and may be decided."""
    stage, leader, (follower, other) = led(dialect)
    for text in "ab":
        do(stage.propose(leader, text))
    do(stage.deliver(f"{leader}-{follower}"))
    do(stage.settle(leader, other))
    before = told(stage, follower)
    do(stage.lose_messages())
    strategy = stage.actors[follower].strategy
    strategy.snapshot_received(leader, Snapshot(2, before.term, before.members), before.term, stage.now_ns)
    do(stage.actors[follower].pump())
    assert (before.last, before.committed) == (3, 1)
    assert (told(stage, follower).last, told(stage, follower).committed) == (3, 2)


@both
def test_what_is_sent_again_in_smaller_parts_leaves_no_gap_in_the_count(dialect: Dialect) -> None:
    """The rest of a message that was lost would be waited for."""
    stage, leader, (slow, other) = led(dialect, in_flight_max=1, memory_bytes=100)
    actor = stage.actors[leader]
    for text in "abcd":
        do(stage.propose(leader, text * 50))
    do(stage.deliver(f"{leader}-{slow}"))
    do(stage.deliver(f"{slow}-{leader}"))
    assert [len(entries) for entries in entries_for(stage, slow)] == [3]
    do(stage.lose_messages(f"{leader}-{slow}"))
    do(stage.settle(leader, other))

    def load_one(load: Load) -> None:
        actor.strategy.entries_loaded(load, [actor.book().entries[load.first]], stage.now_ns)

    actor._load = load_one  # type: ignore[method-assign]  # stood in for
    actor.strategy.unreachable(slow)
    do(actor.pump())
    do(stage.settle())
    assert told(stage, slow).last == 5
