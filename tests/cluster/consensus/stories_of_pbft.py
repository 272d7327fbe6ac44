"""Step-by-step PBFT scenarios with Byzantine members. They are harmless unless honest members have a bug.

`python -m tests.cluster.consensus.stories_of_pbft` writes their transcripts to `transcripts/pbft/`.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import msgspec

from gateway.cluster.consensus.pbft.keys import signed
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
from tests.cluster.consensus.council import Council
from tests.cluster.consensus.laws import Broken


def propose(
    council: Council, primary: NodeId, batch: bytes, *to: NodeId, view: int = 0, slot: int = 1
) -> bytes:
    """Let a scripted primary send a pre-prepare, a prepare and a commit for `batch`; return its digest."""
    digest = digest_of(batch)
    for node in to:
        council.say(primary, node, PrePrepare(view, slot, digest, batch))
        council.say(primary, node, Prepare(view, slot, digest))
        council.say(primary, node, Commit(view, slot, digest))
    return digest


def done_by_all(council: Council, slot: int = 1) -> None:
    """Run for five simulated seconds and check that all honest members have executed the slot."""
    for _ in range(50):
        council.settle()
        council.pass_time(100)
    for node in council.cores:
        if slot not in council.done[node]:
            raise Broken(f"member {node} waits for ever: {council.cores[node].audit()}")


def a_new_primary_forgets_what_was_decided() -> Council:
    """Member 1 has executed x, but the next primary claims that the slot was empty."""
    council = Council(puppets=(2,))
    council.ask(1, b"x")

    def to_first(_: NodeId, to: NodeId, message: Message) -> bool:
        return to == 1 or isinstance(message, PrePrepare | Prepare)

    council.settle(to_first)
    assert council.done[1] == {1: (b"x",)}
    assert not council.done[3]
    council.lose()
    council.pass_time(1100)
    council.settle(lambda *said: isinstance(said[2], Status))
    changes = (council.view_change(2, 1), council.heard(3, ViewChange)[0], council.heard(4, ViewChange)[0])
    council.lose()
    lie = signed(NewView(1, changes, (NULL,)), council.keys[2])
    for node in (3, 4):
        council.say(2, node, lie)
        council.say(2, node, Prepare(1, 1, NULL))
        council.say(2, node, Commit(1, 1, NULL))
    council.settle()
    return council


def the_newer_of_two_prepared_requests_is_the_one() -> Council:
    """In slot 1, `old` is prepared in view 0 only at member 3; `new` is committed in view 1 without it."""
    council = Council()
    council.ask(1, b"old")
    council.deliver()  # the pre-prepares
    council.settle(lambda _, to, message: to == 3 and isinstance(message, Prepare))
    council.lose()
    for node in (1, 2, 4):
        council.cores[node]._era.want_view(1)
    council.pump()
    council.ask(2, b"new")

    def without_third(sender: NodeId, to: NodeId, _: Message) -> bool:
        return 3 not in {sender, to}

    council.settle(without_third)
    assert council.done[2][1] == council.done[4][1] != (b"old",)
    council.lose()
    for node in (2, 3, 4):
        council.cores[node]._era.want_view(2)
    council.pump()
    council.settle(lambda sender, to, _: 1 not in {sender, to})
    done_by_all(council)
    return council


def a_primary_is_no_backup_of_itself() -> Council:
    """The primary equivocates to members 2 and 3; the next view must find that neither was committed."""
    council = Council(puppets=(1,))
    for node in (2, 3):
        propose(council, 1, council.batch(council.request(b"x", timestamp=node)), node)
    council.settle()
    council.ask(4, b"something else")  # makes the members time out on this primary
    done_by_all(council)
    return council


def two_halves_are_told_different_things(members: int = 5) -> Council:
    """With one spare member, a quorum of 2f + 1 could be formed by each half plus the faulty primary."""
    council = Council(members, puppets=(1,))
    first, other = (council.batch(council.request(b"x", timestamp=number)) for number in (1, 2))
    propose(council, 1, first, 2, 3)
    propose(council, 1, other, *range(4, members + 1))
    council.settle()
    return council


def two_halves_of_six_are_told_different_things() -> Council:
    """The primary equivocates to two halves of a group with two spare members."""
    return two_halves_are_told_different_things(6)


def one_honest_member_and_a_liar_have_a_checkpoint() -> Council:
    """The other members must keep the slots before a checkpoint that only one honest member has reached."""
    council = Council(puppets=(4,))
    for number in range(1, 5):
        council.ask(1, b"%d" % number)
        council.settle(lambda _, to, message: to == 1 or not isinstance(message, Commit))
        council.lose()
    assert 4 in council.done[1]
    genuine = signed(Checkpoint(4, b"state 4", 1), council.keys[1])
    lie = signed(Checkpoint(4, b"state 4", 4), council.keys[4])
    for node in (2, 3):
        council.say(1, node, genuine)
        council.say(4, node, lie)
    for _ in range(20):  # gives them time to notice what they are missing
        council.pass_time(100)
        council.lose()
    return council


def a_primary_uses_up_all_numbers() -> Council:
    """The primary skips a thousand sequence numbers."""
    council = Council(puppets=(1,))
    propose(council, 1, council.batch(council.request(b"x")), 2, 3, 4, slot=1000)
    council.settle()
    return council


def a_liar_speaks_for_everybody() -> Council:
    """The primary forges everyone's votes: for x to member 2, and for y to member 3."""
    council = Council(puppets=(1,))
    for node, command in ((2, b"x"), (3, b"y")):
        digest = propose(council, 1, council.batch(council.request(command)), node)
        for other in {2, 3, 4} - {node}:
            council.say(other, node, Prepare(0, 1, digest), by=1)
            council.say(other, node, Commit(0, 1, digest), by=1)
    return council


def a_request_is_proposed_twice() -> Council:
    """A request that was signed once must be executed only once."""
    council = Council(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    for slot in (1, 2):
        propose(council, 1, batch, 2, 3, 4, slot=slot)
        council.settle()
        done_by_all(council, slot)
    return council


def a_liar_makes_up_what_was_prepared() -> Council:
    """Member 3 claims that an unsigned request was prepared in slot 1, to get it into the next view."""
    council = Council(puppets=(3,))
    forged = council.batch(msgspec.structs.replace(council.request(b"x"), commands=(b"forged",)))
    council.say(3, 2, council.view_change(3, 1, Claim(1, 0, digest_of(forged))))
    for node in (2, 4):
        council.cores[node]._era.want_view(1)
    council.pump()
    council.settle()
    for node in council.cores:
        council.say(3, node, GotBatch(1, forged))
    council.settle()
    return council


def a_liar_has_another_state() -> Council:
    """Member 4 was offline and must not accept a state that no honest member vouches for."""
    council = Council()
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.settle(lambda sender, to, _: 4 not in {sender, to})
    council.lose()
    if council.cores[4].is_vouched(4, digest_of(b"another state")):
        raise Broken("member 4 takes a state that nobody vouches for")
    return council


def a_member_loses_power_before_it_has_written() -> Council:
    """After a restart, a member must not contradict the messages that it sent before."""
    council = Council(puppets=(1,))
    first, other = (council.batch(council.request(command)) for command in (b"x", b"y"))
    council.is_writing = False
    council.say(1, 2, PrePrepare(0, 1, digest_of(first), first))
    before = {message.digest for message in council.heard(2, Prepare)}
    council.is_writing = True
    council.start(2)
    council.say(1, 2, PrePrepare(0, 1, digest_of(other), other))
    digests = before | {message.digest for message in council.heard(2, Prepare)}
    if len(digests) > 1:
        raise Broken("member 2 prepares two things in slot 1 of view 0")
    return council


def a_request_takes_three_phases() -> Council:
    """The normal case of section 4.2, as in figure 1 of the paper."""
    council = Council()
    council.ask(2, b"x")
    council.settle()
    return council


def a_primary_that_is_gone_is_followed_by_the_next() -> Council:
    """A view change (section 4.4)."""
    council = Council(puppets=(1,))
    council.ask(3, b"x")
    done_by_all(council)
    return council


def a_member_that_lost_patience_alone_votes_again() -> Council:
    """Member 4 times out alone while it is cut off; later the others need its votes."""
    council = Council()
    council.ask(4, b"y")
    for _ in range(20):
        council.lose()
        council.pass_time(100)
    needs_fourth(council, view=0)
    return council


def a_member_that_missed_a_view_change_votes_again() -> Council:
    """Member 4 misses a view change and all others restart; later they need its votes."""
    council = Council()
    for node in (1, 2, 3):
        council.cores[node]._era.want_view(1)
    council.pump()
    council.settle(lambda sender, to, _: 4 not in {sender, to})
    council.lose()
    for node in (1, 2, 3):
        council.start(node)
    needs_fourth(council, view=1)
    return council


def a_fifth_member_is_taken_in_and_the_first_leaves() -> Council:
    """Each membership change ends an era: all switch after the same slot, and later proposals are void."""
    council = Council()
    council.ask(2, b"x")
    council.settle()
    council.join(5)
    council.agree((1, 2, 3, 4, 5), 1, 2, 3)
    council.ask(4, b"y")
    for _ in range(25):
        council.settle()
        council.pass_time(100)
    council.agree((2, 3, 4, 5), 2, 3, 4, 5)
    for _ in range(25):
        council.settle()
        council.pass_time(100)
    council.ask(5, b"z")
    council.settle()
    for node in (2, 3, 4, 5):
        audit = council.cores[node].audit()
        if audit.members.voters != (2, 3, 4, 5) or (b"z",) not in council.done[node].values():
            raise Broken(f"member {node} has not followed: {audit}")
    return council


def a_decision_above_the_last_slot_of_an_era_is_void() -> Council:
    """Slot 5 was committed after the end of an era. Member 4 tries to make member 3 execute it."""
    council = Council(5, puppets=(4,))
    council.agree((1, 2, 3, 4), 1, 2, 3, 5)
    council.ask(2, b"x")

    def without_fifth_slot(_: NodeId, to: NodeId, message: Message) -> bool:
        return to != 3 or not isinstance(message, Commit) or message.slot != 5

    council.settle(lambda *said: without_fifth_slot(*said) and not isinstance(said[2], Checkpoint))
    void = council.cores[1]._era.slots.at(5)
    council.ask(1, b"y")
    council.settle(without_fifth_slot)
    council.say(4, 3, Commit(0, 5, void.digest))
    council.deliver(lambda *said: isinstance(said[2], Commit) and said[2].view == 0)
    council.say(4, 3, GotBatch(5, void.batches[void.digest]))
    done_by_all(council, 5)
    return council


def whoever_ends_an_era_first_helps_the_others_to_do_so() -> Council:
    """Member 5 is unresponsive, and only member 1 learns that all others agree to remove it."""
    council = Council(5, puppets=(5,))
    council.agree((1, 2, 3, 4), 1, 2, 3, 4)
    council.settle(lambda _, to, message: to == 1 or not isinstance(message, Commit) or message.slot < 4)
    council.lose()
    done_by_all(council, 4)
    council.ask(2, b"x")
    done_by_all(council, 5)
    return council


def needs_fourth(council: Council, *, view: int) -> None:
    """Reconnect member 4, cut off member 3, and check that the other three form a quorum in the same view."""
    for _ in range(5):
        council.settle()
        council.pass_time(100)
    council.ask(2, b"x")
    for _ in range(5):
        council.settle(lambda sender, to, _: 3 not in {sender, to})
        council.lose()
        council.pass_time(100)
    for node in (1, 2, 4):
        if (b"x",) not in council.done[node].values() or council.cores[node].audit().term != view:
            raise Broken(f"member {node} waits for votes: {council.cores[node].audit()}")


STORIES = (
    a_request_takes_three_phases,
    a_primary_that_is_gone_is_followed_by_the_next,
    a_new_primary_forgets_what_was_decided,
    the_newer_of_two_prepared_requests_is_the_one,
    a_primary_is_no_backup_of_itself,
    two_halves_are_told_different_things,
    two_halves_of_six_are_told_different_things,
    one_honest_member_and_a_liar_have_a_checkpoint,
    a_primary_uses_up_all_numbers,
    a_liar_speaks_for_everybody,
    a_request_is_proposed_twice,
    a_liar_makes_up_what_was_prepared,
    a_liar_has_another_state,
    a_member_loses_power_before_it_has_written,
    a_member_that_lost_patience_alone_votes_again,
    a_member_that_missed_a_view_change_votes_again,
    a_fifth_member_is_taken_in_and_the_first_leaves,
    a_decision_above_the_last_slot_of_an_era_is_void,
    whoever_ends_an_era_first_helps_the_others_to_do_so,
)
TRANSCRIPTS = Path(__file__).parent / "transcripts" / "pbft"


def tell(story: Callable[[], Council]) -> str:
    """Run a scenario and return its transcript, in which arrows are delivered messages."""
    title = (story.__doc__ or "").strip().splitlines()[0]
    return "\n".join((f"# {title}", *story().story, ""))


if __name__ == "__main__":
    for one in STORIES:
        (TRANSCRIPTS / f"{one.__name__.replace('_', '-')}.txt").write_text(tell(one))
