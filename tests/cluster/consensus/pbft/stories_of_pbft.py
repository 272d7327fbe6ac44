"""Step-by-step PBFT scenarios with Byzantine members. They are harmless unless honest members have a bug.

`python -m tests.cluster.consensus.pbft.stories_of_pbft` writes their transcripts to `transcripts/pbft/`.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import msgspec

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import (
    NULL,
    Checkpoint,
    Claim,
    Commit,
    GotBatch,
    Message,
    NewView,
    Prepare,
    PrePrepare,
    Status,
    ViewChange,
    digest_of,
)
from gateway.cluster.consensus.strategy import NodeId
from tests.cluster.consensus.invariants import InvariantViolationError
from tests.cluster.consensus.pbft.pbft_group import PbftGroup


def propose(
    council: PbftGroup, primary: NodeId, batch: bytes, *to: NodeId, view: int = 0, slot: int = 1
) -> bytes:
    """Let a scripted primary send a pre-prepare, a prepare and a commit for `batch`; return its digest."""
    digest = digest_of(batch)
    for node in to:
        council.inject(primary, node, PrePrepare(view, slot, digest, batch))
        council.inject(primary, node, Prepare(view, slot, digest))
        council.inject(primary, node, Commit(view, slot, digest))
    return digest


def check_executed_by_all(council: PbftGroup, slot: int = 1) -> None:
    """Run for five simulated seconds and check that all honest members have executed the slot."""
    for _ in range(50):
        council.deliver_all()
        council.pass_time(100)
    for node in council.cores:
        if slot not in council.done[node]:
            raise InvariantViolationError(f"member {node} waits for ever: {council.cores[node].audit()}")


def new_primary_omits_decided_request() -> PbftGroup:
    """Member 1 has executed x, but the next primary claims that the slot was empty."""
    council = PbftGroup(puppets=(2,))
    council.ask(1, b"x")

    def to_first(_: NodeId, to: NodeId, message: Message) -> bool:
        return to == 1 or isinstance(message, PrePrepare | Prepare)

    council.deliver_all(to_first)
    assert council.done[1] == {1: (b"x",)}
    assert not council.done[3]
    council.drop_messages()
    council.pass_time(1100)
    council.deliver_all(lambda *delivery: isinstance(delivery[2], Status))
    changes = (
        council.view_change(2, 1),
        council.queued_from(3, ViewChange)[0],
        council.queued_from(4, ViewChange)[0],
    )
    council.drop_messages()
    lie = sign_message(NewView(1, changes, (NULL,)), council.keys[2])
    for node in (3, 4):
        council.inject(2, node, lie)
        council.inject(2, node, Prepare(1, 1, NULL))
        council.inject(2, node, Commit(1, 1, NULL))
    council.deliver_all()
    return council


def newer_prepared_request_wins() -> PbftGroup:
    """In slot 1, `old` is prepared in view 0 only at member 3; `new` is committed in view 1 without it."""
    council = PbftGroup()
    council.ask(1, b"old")
    council.deliver()  # the pre-prepares
    council.deliver_all(lambda _, to, message: to == 3 and isinstance(message, Prepare))
    council.drop_messages()
    for node in (1, 2, 4):
        council.cores[node]._era.start_view_change(1)
    council.pump()
    council.ask(2, b"new")

    def without_third(sender: NodeId, to: NodeId, _: Message) -> bool:
        return 3 not in {sender, to}

    council.deliver_all(without_third)
    assert council.done[2][1] == council.done[4][1] != (b"old",)
    council.drop_messages()
    for node in (2, 3, 4):
        council.cores[node]._era.start_view_change(2)
    council.pump()
    council.deliver_all(lambda sender, to, _: 1 not in {sender, to})
    check_executed_by_all(council)
    return council


def a_primary_is_no_backup_of_itself() -> PbftGroup:
    """The primary equivocates to members 2 and 3; the next view must find that neither was committed."""
    council = PbftGroup(puppets=(1,))
    for node in (2, 3):
        propose(council, 1, council.batch(council.request(b"x", timestamp=node)), node)
    council.deliver_all()
    council.ask(4, b"something else")  # makes the members time out on this primary
    check_executed_by_all(council)
    return council


def primary_equivocates(members: int = 5) -> PbftGroup:
    """With one spare member, a quorum of 2f + 1 could be formed by each half plus the faulty primary."""
    council = PbftGroup(members, puppets=(1,))
    first, other = (council.batch(council.request(b"x", timestamp=number)) for number in (1, 2))
    propose(council, 1, first, 2, 3)
    propose(council, 1, other, *range(4, members + 1))
    council.deliver_all()
    return council


def primary_equivocates_among_six() -> PbftGroup:
    """The primary equivocates to two halves of a group with two spare members."""
    return primary_equivocates(6)


def checkpoint_with_one_honest_member() -> PbftGroup:
    """The other members must keep the slots before a checkpoint that only one honest member has reached."""
    council = PbftGroup(puppets=(4,))
    for number in range(1, 5):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda _, to, message: to == 1 or not isinstance(message, Commit))
        council.drop_messages()
    assert 4 in council.done[1]
    genuine = sign_message(Checkpoint(4, b"state 4", 1), council.keys[1])
    lie = sign_message(Checkpoint(4, b"state 4", 4), council.keys[4])
    for node in (2, 3):
        council.inject(1, node, genuine)
        council.inject(4, node, lie)
    for _ in range(20):  # gives them time to notice what they are missing
        council.pass_time(100)
        council.drop_messages()
    return council


def a_primary_uses_up_all_numbers() -> PbftGroup:
    """The primary skips a thousand sequence numbers."""
    council = PbftGroup(puppets=(1,))
    propose(council, 1, council.batch(council.request(b"x")), 2, 3, 4, slot=1000)
    council.deliver_all()
    return council


def a_liar_speaks_for_everybody() -> PbftGroup:
    """The primary forges everyone's votes: for x to member 2, and for y to member 3."""
    council = PbftGroup(puppets=(1,))
    for node, command in ((2, b"x"), (3, b"y")):
        digest = propose(council, 1, council.batch(council.request(command)), node)
        for other in {2, 3, 4} - {node}:
            council.inject(other, node, Prepare(0, 1, digest), by=1)
            council.inject(other, node, Commit(0, 1, digest), by=1)
    return council


def a_request_is_proposed_twice() -> PbftGroup:
    """A request that was signed once must be executed only once."""
    council = PbftGroup(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    for slot in (1, 2):
        propose(council, 1, batch, 2, 3, 4, slot=slot)
        council.deliver_all()
        check_executed_by_all(council, slot)
    return council


def faulty_member_forges_prepared_request() -> PbftGroup:
    """Member 3 claims that an unsigned request was prepared in slot 1, to get it into the next view."""
    council = PbftGroup(puppets=(3,))
    forged = council.batch(msgspec.structs.replace(council.request(b"x"), commands=(b"forged",)))
    council.inject(3, 2, council.view_change(3, 1, Claim(1, 0, digest_of(forged))))
    for node in (2, 4):
        council.cores[node]._era.start_view_change(1)
    council.pump()
    council.deliver_all()
    for node in council.cores:
        council.inject(3, node, GotBatch(1, forged))
    council.deliver_all()
    return council


def a_liar_has_another_state() -> PbftGroup:
    """Member 4 was offline and must not accept a state that no honest member vouches for."""
    council = PbftGroup()
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda sender, to, _: 4 not in {sender, to})
    council.drop_messages()
    if council.cores[4].is_vouched(4, digest_of(b"another state")):
        raise InvariantViolationError("member 4 takes a state that nobody vouches for")
    return council


def a_member_loses_power_before_it_has_written() -> PbftGroup:
    """After a restart, a member must not contradict the messages that it sent before."""
    council = PbftGroup(puppets=(1,))
    first, other = (council.batch(council.request(command)) for command in (b"x", b"y"))
    council.is_writing = False
    council.inject(1, 2, PrePrepare(0, 1, digest_of(first), first))
    before = {message.digest for message in council.queued_from(2, Prepare)}
    council.is_writing = True
    council.start(2)
    council.inject(1, 2, PrePrepare(0, 1, digest_of(other), other))
    digests = before | {message.digest for message in council.queued_from(2, Prepare)}
    if len(digests) > 1:
        raise InvariantViolationError("member 2 prepares two things in slot 1 of view 0")
    return council


def a_request_takes_three_phases() -> PbftGroup:
    """The normal case of section 4.2, as in figure 1 of the paper."""
    council = PbftGroup()
    council.ask(2, b"x")
    council.deliver_all()
    return council


def view_change_replaces_failed_primary() -> PbftGroup:
    """A view change (section 4.4)."""
    council = PbftGroup(puppets=(1,))
    council.ask(3, b"x")
    check_executed_by_all(council)
    return council


def member_votes_after_isolated_timeout() -> PbftGroup:
    """Member 4 times out alone while it is cut off; later the others need its votes."""
    council = PbftGroup()
    council.ask(4, b"y")
    for _ in range(20):
        council.drop_messages()
        council.pass_time(100)
    check_fourth_member_votes(council, view=0)
    return council


def member_votes_after_missed_view_change() -> PbftGroup:
    """Member 4 misses a view change and all others restart; later they need its votes."""
    council = PbftGroup()
    for node in (1, 2, 3):
        council.cores[node]._era.start_view_change(1)
    council.pump()
    council.deliver_all(lambda sender, to, _: 4 not in {sender, to})
    council.drop_messages()
    for node in (1, 2, 3):
        council.start(node)
    check_fourth_member_votes(council, view=1)
    return council


def fifth_member_joins_and_first_leaves() -> PbftGroup:
    """Each membership change ends an era: all switch after the same slot, and later proposals are void."""
    council = PbftGroup()
    council.ask(2, b"x")
    council.deliver_all()
    council.join(5)
    council.request_membership((1, 2, 3, 4, 5), 1, 2, 3)
    council.ask(4, b"y")
    for _ in range(25):
        council.deliver_all()
        council.pass_time(100)
    council.request_membership((2, 3, 4, 5), 2, 3, 4, 5)
    for _ in range(25):
        council.deliver_all()
        council.pass_time(100)
    council.ask(5, b"z")
    council.deliver_all()
    for node in (2, 3, 4, 5):
        audit = council.cores[node].audit()
        if audit.members.voters != (2, 3, 4, 5) or (b"z",) not in council.done[node].values():
            raise InvariantViolationError(f"member {node} has not followed: {audit}")
    return council


def a_decision_above_the_last_slot_of_an_era_is_void() -> PbftGroup:
    """Slot 5 was committed after the end of an era. Member 4 tries to make member 3 execute it."""
    council = PbftGroup(5, puppets=(4,))
    council.request_membership((1, 2, 3, 4), 1, 2, 3, 5)
    council.ask(2, b"x")

    def without_fifth_slot(_: NodeId, to: NodeId, message: Message) -> bool:
        return to != 3 or not isinstance(message, Commit) or message.slot != 5

    council.deliver_all(
        lambda *delivery: without_fifth_slot(*delivery) and not isinstance(delivery[2], Checkpoint)
    )
    void = council.cores[1]._era.slots.at(5)
    council.ask(1, b"y")
    council.deliver_all(without_fifth_slot)
    council.inject(4, 3, Commit(0, 5, void.digest))
    council.deliver(lambda *delivery: isinstance(delivery[2], Commit) and delivery[2].view == 0)
    council.inject(4, 3, GotBatch(5, void.batches[void.digest]))
    check_executed_by_all(council, 5)
    return council


def first_member_to_end_era_helps_others() -> PbftGroup:
    """Member 5 is unresponsive, and only member 1 learns that all others agree to remove it."""
    council = PbftGroup(5, puppets=(5,))
    council.request_membership((1, 2, 3, 4), 1, 2, 3, 4)
    council.deliver_all(lambda _, to, message: to == 1 or not isinstance(message, Commit) or message.slot < 4)
    council.drop_messages()
    check_executed_by_all(council, 4)
    council.ask(2, b"x")
    check_executed_by_all(council, 5)
    return council


def check_fourth_member_votes(council: PbftGroup, *, view: int) -> None:
    """Reconnect member 4, cut off member 3, and check that the other three form a quorum in the same view."""
    for _ in range(5):
        council.deliver_all()
        council.pass_time(100)
    council.ask(2, b"x")
    for _ in range(5):
        council.deliver_all(lambda sender, to, _: 3 not in {sender, to})
        council.drop_messages()
        council.pass_time(100)
    for node in (1, 2, 4):
        if (b"x",) not in council.done[node].values() or council.cores[node].audit().term != view:
            raise InvariantViolationError(f"member {node} waits for votes: {council.cores[node].audit()}")


STORIES = (
    a_request_takes_three_phases,
    view_change_replaces_failed_primary,
    new_primary_omits_decided_request,
    newer_prepared_request_wins,
    a_primary_is_no_backup_of_itself,
    primary_equivocates,
    primary_equivocates_among_six,
    checkpoint_with_one_honest_member,
    a_primary_uses_up_all_numbers,
    a_liar_speaks_for_everybody,
    a_request_is_proposed_twice,
    faulty_member_forges_prepared_request,
    a_liar_has_another_state,
    a_member_loses_power_before_it_has_written,
    member_votes_after_isolated_timeout,
    member_votes_after_missed_view_change,
    fifth_member_joins_and_first_leaves,
    a_decision_above_the_last_slot_of_an_era_is_void,
    first_member_to_end_era_helps_others,
)
TRANSCRIPTS = Path(__file__).parents[1] / "transcripts" / "pbft"


def render_transcript(story: Callable[[], PbftGroup]) -> str:
    """Run a scenario and return its transcript, in which arrows are delivered messages."""
    title = (story.__doc__ or "").strip().splitlines()[0]
    return "\n".join((f"# {title}", *story().transcript, ""))


if __name__ == "__main__":
    for one in STORIES:
        (TRANSCRIPTS / f"{one.__name__.replace('_', '-')}.txt").write_text(render_transcript(one))
