"""Who takes part in PBFT changes by a quorum, at one slot; whoever leads may say who is next."""

from __future__ import annotations

import pytest

from gateway.cluster.consensus.pbft.keys import signed
from gateway.cluster.consensus.pbft.membership import OPINIONS_MAX, MembershipState
from gateway.cluster.consensus.pbft.messages import (
    Checkpoint,
    Commit,
    Message,
    NewView,
    Opinion,
    Proof,
    Request,
    Status,
    WantState,
    digest_of,
)
from gateway.cluster.consensus.pbft.views import first_view
from gateway.cluster.consensus.strategy import Members, NodeId, Refused, Transfer
from tests.cluster.consensus.council import Council
from tests.simulation.liars import ToyKeys

FOUR = (1, 2, 3, 4)
FIVE = (1, 2, 3, 4, 5)


def says(member: NodeId, *opinions: tuple[NodeId, bool]) -> Request:
    return Request(member, 1, (b"",), opinions=tuple(Opinion(*opinion) for opinion in opinions))


def refusal(council: Council, node: NodeId, change: Members | Transfer) -> str:
    core = council.cores[node]
    core.reconfigure(change, 7, council.now_ns)
    ready = core.ready(council.now_ns)
    return (
        "".join(event.reason or "refused" for event in ready.events if isinstance(event, Refused))
        if ready
        else ""
    )


def live(council: Council, steps: int = 25) -> None:
    for _ in range(steps):
        council.settle()
        council.pass_time(100)


def test_a_quorum_takes_a_member_in_or_out_and_fewer_do_not() -> None:
    roll = MembershipState()
    assert roll.agree([says(1, (5, True)), says(2, (5, True))], FOUR, 1) == FOUR
    assert roll.agree([says(2, (5, True)), says(9, (5, True))], FOUR, 2) == FOUR, "twice, and a stranger"
    assert 9 not in roll.opinions
    assert roll.agree([says(3, (5, True))], FOUR, 3) == FIVE
    assert (roll.era, roll.origin) == (1, 3)
    assert roll.agree([says(member, (1, False)) for member in (1, 2, 3)], FIVE, 4) == FIVE
    assert roll.agree([says(5, (1, False))], FIVE, 5) == (2, 3, 4, 5)
    assert (roll.era, roll.origin, roll.gone) == (2, 5, [1])
    again = [says(member, (1, True)) for member in (2, 3, 4, 5)]
    assert roll.agree(again, (2, 3, 4, 5), 6) == (2, 3, 4, 5), "a number is never used again"


def test_a_member_can_think_better_of_it() -> None:
    roll = MembershipState()
    roll.agree([says(1, (5, True)), says(2, (5, True)), says(2, (5, False))], FOUR, 1)
    assert roll.agree([says(3, (5, True))], FOUR, 2) == FOUR
    assert roll.agree([says(2, (5, True))], FOUR, 3) == FIVE


def test_a_liar_cannot_fill_the_state_with_opinions() -> None:
    roll = MembershipState()
    roll.agree([says(1, *((node, True) for node in range(10, 1000)))], FOUR, 1)
    assert len(roll.opinions[1]) == OPINIONS_MAX


def test_a_removed_member_never_comes_back_and_has_nothing_done_any_more() -> None:
    council = Council(5)
    council.ask(1, b"first")  # so that the era ends between two checkpoints
    council.settle()
    council.agree((1, 2, 3, 4), 1, 2, 3, 4)
    live(council)
    assert {core.audit().members.voters for core in council.cores.values()} == {FOUR}
    assert "a number is never used again" in refusal(council, 1, Members(FIVE))
    core = council.cores[5]
    core.propose(b"x", 8, 0)
    (event,) = core.ready(council.now_ns).events
    assert event.reason == "member 5 takes no part in this cluster now"
    for change in (Members(FOUR), Transfer(1)):
        assert refusal(council, 5, change) == event.reason
    core.read_index(9, 0)
    (refused,) = core.ready(council.now_ns).events
    assert refused == Refused(9, event.reason, 0)
    request = signed(Request(5, 1 << 40, (b"x",)), council.keys[5])
    council.say(2, 1, request)
    live(council)
    assert all((b"x",) not in done.values() for done in council.done.values())


def test_no_group_gets_smaller_than_one_that_survives_a_liar() -> None:
    council = Council()
    assert "found 3 members, expected 4 or more" in refusal(council, 1, Members((1, 2, 3)))
    roll = MembershipState()
    assert roll.agree([says(member, (4, False)) for member in FOUR], FOUR, 1) == FOUR


def test_an_era_that_ends_is_ended_after_a_restart_too() -> None:
    """All of them: before a quorum knows that it has the last state, and behind that."""
    for waits in (0, 1, 2, 3, 4):
        council = Council(5)
        council.agree((1, 2, 3, 4), 1, 2, 3, 4)
        while not any(core._next for core in council.cores.values()):
            council.deliver()
        for _ in range(waits):
            council.deliver()
        council.lose()
        for node in council.members.voters:
            council.start(node)
        council.ask(2, b"x")
        live(council, 40)
        for node in FOUR:
            assert council.cores[node].audit().members.voters == FOUR, (waits, node)
            assert (b"x",) in council.done[node].values(), (waits, node)


def test_whoever_leads_hands_that_over_to_whom_it_names() -> None:
    council = Council()
    assert refusal(council, 2, Transfer(3)) == "another one leads"
    assert refusal(council, 1, Transfer(9)) == "member 9 takes no part"
    waits = Council()
    waits.cores[2]._era.want_view(1)
    assert refusal(waits, 2, Transfer(3)) == "another one leads", "it does not lead that view yet"
    live(council, 11)
    assert not refusal(council, 1, Transfer(1))
    assert council.cores[1]._era.view_change_votes.of(1) == 0, "it leads already"
    assert not refusal(council, 1, Transfer(3))
    live(council, 2)
    assert {core.audit().leader for core in council.cores.values()} == {3}
    assert {core.audit().term for core in council.cores.values()} == {2}


def test_liars_cannot_pass_the_lead_to_each_other_for_ever() -> None:
    """Members 1 and 4 begin views, do nothing in them, and name each other."""
    council = Council(7, puppets=(1, 4))
    council.ask(2, b"x")
    for _ in range(80):
        council.settle()
        council.pass_time(100)
        views = council.cores[2]._era.views
        liar, other = (1, 4) if views.primary() == 1 else (4, 1)
        if views.primary() != liar:
            continue
        for node in council.cores:
            if views.is_active:
                council.say(liar, node, Status(views.view, True, 0, 0, views.next_of(other)))
            elif len(changes := [one for one in views._changes.values() if one.view == views.view]) >= 5:
                council.say(liar, node, signed(NewView(views.view, tuple(changes), ()), council.keys[liar]))
    assert all((b"x",) in council.done[node].values() for node in council.cores)


def test_a_member_without_the_key_of_a_new_one_goes_on_with_the_others() -> None:
    """Its operator has not written it down yet; a quorum of the others has."""
    council = Council()
    keys = council.keys[4]
    known = keys.code

    def code(to: NodeId, body: bytes) -> bytes:
        if to == 5:
            raise KeyError(to)
        return known(to, body)

    keys.code = code  # type: ignore[method-assign]  # it lacks one
    council.join(5)
    council.agree(FIVE, 1, 2, 3)
    live(council)
    council.ask(4, b"x")
    live(council, 5)
    assert all((b"x",) in council.done[node].values() for node in FIVE)


@pytest.mark.parametrize(("members", "fails"), [(7, 0), (5, 3)])
def test_a_member_that_missed_some_changes_takes_part_again(members: int, fails: NodeId) -> None:
    """Of those that it knows, too few are left to prove anything to it."""
    council = Council(members)

    def without_fourth(sender: NodeId, to: NodeId, _: Message) -> bool:
        return 4 not in {sender, to}

    for leaves in range(members, 4, -1):
        council.agree(tuple(range(1, leaves)), 1, 2, 3, *range(5, leaves + 1))
        for _ in range(12):
            council.settle(without_fourth)
            council.lose()
            council.pass_time(100)
        del council.cores[leaves]  # it is switched off
    assert council.cores[1].audit().members.voters == FOUR
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.settle(without_fourth)
    council.cores.pop(fails, None)  # now the others need the fourth
    live(council, 40)
    council.ask(4, b"x")
    live(council, 5)
    assert all((b"x",) in council.done[node].values() for node in FOUR if node != fails)


def test_who_speaks_of_a_later_era_changes_no_view_of_this_one() -> None:
    council = Council(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.say(node, 1, Status(first_view(1), True, 0, 0, first_view(1)))
    council.pass_time(100)
    assert (council.cores[1].audit().term, council.cores[1]._era.view_change_votes.of(1)) == (0, 0)


def test_votes_of_another_era_count_nowhere() -> None:
    """Its members have decided something else there, or are others."""
    council = Council(puppets=(2, 3, 4))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.ask(1, b"mine")
    council.cores[1]._era.slots.at(1).batches[digest] = batch
    for era, is_decided in ((1, False), (0, True)):
        for node in (2, 3, 4):
            council.say(node, 1, Commit(first_view(era), 1, digest))
        assert bool(council.done[1]) == is_decided


def test_a_member_that_is_behind_blames_nobody() -> None:
    """What it waits for was decided without it."""
    for is_behind in (True, False):
        council = Council(puppets=(1, 3, 4))
        council.laws._reached = dict.fromkeys((1, 3, 4), 4)
        council.ask(2, b"x")
        if is_behind:
            proof = tuple(signed(Checkpoint(4, b"state 4", node), council.keys[node]) for node in (1, 3, 4))
            council.say(3, 2, Proof(proof))
        for _ in range(30):
            council.pass_time(100)
        assert (council.cores[2]._era.view_change_votes.of(2) == 0) == is_behind


def test_a_snapshot_is_sent_to_a_member_once_at_a_time() -> None:
    council = Council()
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.settle()
    council.parcels.clear()
    for expected in (1, 1):
        council.say(4, 1, WantState(0))
        assert council.parcels == [(1, 4)] * expected
    council.cores[1].snapshot_sent(4, is_taken=False)
    council.say(4, 1, WantState(0))
    assert council.parcels == [(1, 4)] * 2
    council.cores[1].snapshot_sent(4, is_taken=True)
    council.say(4, 1, WantState(99))
    assert council.parcels == [(1, 4)] * 2, "we have nothing newer"


def test_every_member_saves_its_state_when_one_wants_that() -> None:
    council = Council()
    council.cores[2].want_checkpoint()
    council.pump()
    council.settle()
    assert {node: one.index for node, one in council.snapshots.items()} == dict.fromkeys(FOUR, 1)


def test_whoever_takes_no_part_cannot_have_a_view_left() -> None:
    """Not even together with a liar who does."""
    for stranger, is_left in ((9, False), (4, True)):
        council = Council(puppets=(3, 4))
        council.keys[9] = ToyKeys(9, council.made)
        for node in (stranger, 3):
            council.say(node, 1, Status(0, True, 0, 0, 5))
        assert (council.cores[1]._era.view_change_votes.of(1) == 5) == is_left
