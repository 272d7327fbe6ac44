"""PBFT membership changes by quorum at a single slot, and the primary can name its successor."""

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


def test_adding_or_removing_a_member_requires_a_quorum() -> None:
    roll = MembershipState()
    assert roll.agree([says(1, (5, True)), says(2, (5, True))], FOUR, 1) == FOUR
    assert roll.agree([says(2, (5, True)), says(9, (5, True))], FOUR, 2) == FOUR, "twice, and a stranger"
    assert 9 not in roll.opinions
    assert roll.agree([says(3, (5, True))], FOUR, 3) == FIVE
    assert (roll.era, roll.origin) == (1, 3)
    assert roll.agree([says(member, (1, False)) for member in (1, 2, 3)], FIVE, 4) == FIVE
    assert roll.agree([says(5, (1, False))], FIVE, 5) == (2, 3, 4, 5)
    assert (roll.era, roll.origin, roll.gone) == (2, 5, [1])
    readd_votes = [says(member, (1, True)) for member in (2, 3, 4, 5)]
    assert roll.agree(readd_votes, (2, 3, 4, 5), 6) == (2, 3, 4, 5), "member IDs cannot be reused"


def test_member_can_withdraw_its_membership_vote() -> None:
    roll = MembershipState()
    roll.agree([says(1, (5, True)), says(2, (5, True)), says(2, (5, False))], FOUR, 1)
    assert roll.agree([says(3, (5, True))], FOUR, 2) == FOUR
    assert roll.agree([says(2, (5, True))], FOUR, 3) == FIVE


def test_membership_votes_per_member_are_limited() -> None:
    roll = MembershipState()
    roll.agree([says(1, *((node, True) for node in range(10, 1000)))], FOUR, 1)
    assert len(roll.opinions[1]) == OPINIONS_MAX


def test_removed_member_cannot_rejoin_or_submit_requests() -> None:
    council = Council(5)
    council.ask(1, b"first")  # so that the era ends between two checkpoints
    council.settle()
    council.agree((1, 2, 3, 4), 1, 2, 3, 4)
    live(council)
    assert {core.audit().members.voters for core in council.cores.values()} == {FOUR}
    assert "member IDs cannot be reused" in refusal(council, 1, Members(FIVE))
    core = council.cores[5]
    core.propose(b"x", 8, 0)
    (event,) = core.ready(council.now_ns).events
    assert event.reason == "member 5 is not currently a voter in this cluster"
    for change in (Members(FOUR), Transfer(1)):
        assert refusal(council, 5, change) == event.reason
    core.read_index(9, 0)
    (rejection,) = core.ready(council.now_ns).events
    assert rejection == Refused(9, event.reason, 0)
    request = signed(Request(5, 1 << 40, (b"x",)), council.keys[5])
    council.say(2, 1, request)
    live(council)
    assert all((b"x",) not in done.values() for done in council.done.values())


def test_group_cannot_shrink_below_four_members() -> None:
    council = Council()
    assert "found 3 members, expected 4 or more" in refusal(council, 1, Members((1, 2, 3)))
    roll = MembershipState()
    assert roll.agree([says(member, (4, False)) for member in FOUR], FOUR, 1) == FOUR


def test_era_change_completes_after_a_restart() -> None:
    """All members restart, either before or after a quorum is known to have the era's final state."""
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


def test_primary_transfers_leadership_to_the_named_member() -> None:
    council = Council()
    assert refusal(council, 2, Transfer(3)) == "this member is not the leader"
    assert refusal(council, 1, Transfer(9)) == "member 9 is not a voter"
    waits = Council()
    waits.cores[2]._era.want_view(1)
    assert refusal(waits, 2, Transfer(3)) == "this member is not the leader", "it does not lead that view yet"
    live(council, 11)
    assert not refusal(council, 1, Transfer(1))
    assert council.cores[1]._era.view_change_votes.of(1) == 0, "it is already the leader"
    assert not refusal(council, 1, Transfer(3))
    live(council, 2)
    assert {core.audit().leader for core in council.cores.values()} == {3}
    assert {core.audit().term for core in council.cores.values()} == {2}


def test_byzantine_members_cannot_pass_leadership_back_and_forth_forever() -> None:
    """Members 1 and 4 start views, do nothing in them, and name each other as successor."""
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
            elif (
                len(changes := [change for change in views._changes.values() if change.view == views.view])
                >= 5
            ):
                council.say(liar, node, signed(NewView(views.view, tuple(changes), ()), council.keys[liar]))
    assert all((b"x",) in council.done[node].values() for node in council.cores)


def test_member_without_a_new_members_key_keeps_working() -> None:
    """Its operator has not configured the key yet, but a quorum of the others has it."""
    council = Council()
    keys = council.keys[4]
    original_code = keys.code

    def code(to: NodeId, body: bytes) -> bytes:
        if to == 5:
            raise KeyError(to)
        return original_code(to, body)

    keys.code = code  # type: ignore[method-assign]  # simulate a missing key
    council.join(5)
    council.agree(FIVE, 1, 2, 3)
    live(council)
    council.ask(4, b"x")
    live(council, 5)
    assert all((b"x",) in council.done[node].values() for node in FIVE)


@pytest.mark.parametrize(("members", "fails"), [(7, 0), (5, 3)])
def test_member_that_missed_membership_changes_rejoins(members: int, fails: NodeId) -> None:
    """Too few of the members that it knows are left to give it a proof."""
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
    council.cores.pop(fails, None)  # now the others need member 4
    live(council, 40)
    council.ask(4, b"x")
    live(council, 5)
    assert all((b"x",) in council.done[node].values() for node in FOUR if node != fails)


def test_status_from_a_later_era_does_not_change_the_view() -> None:
    council = Council(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.say(node, 1, Status(first_view(1), True, 0, 0, first_view(1)))
    council.pass_time(100)
    assert (council.cores[1].audit().term, council.cores[1]._era.view_change_votes.of(1)) == (0, 0)


def test_votes_from_another_era_are_ignored() -> None:
    """That era may have different members, or a different decision in the slot."""
    council = Council(puppets=(2, 3, 4))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.ask(1, b"mine")
    council.cores[1]._era.slots.at(1).batches[digest] = batch
    for era, is_decided in ((1, False), (0, True)):
        for node in (2, 3, 4):
            council.say(node, 1, Commit(first_view(era), 1, digest))
        assert bool(council.done[1]) == is_decided


def test_lagging_member_does_not_suspect_the_primary() -> None:
    """The request that it waits for was committed without it."""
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


def test_only_one_snapshot_per_member_is_in_flight() -> None:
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


def test_all_members_checkpoint_when_one_requests_it() -> None:
    council = Council()
    council.cores[2].want_checkpoint()
    council.pump()
    council.settle()
    assert {node: snapshot.index for node, snapshot in council.snapshots.items()} == dict.fromkeys(FOUR, 1)


def test_non_member_cannot_trigger_a_view_change() -> None:
    """It cannot do so even together with a Byzantine member."""
    for sender, is_left in ((9, False), (4, True)):
        council = Council(puppets=(3, 4))
        council.keys[9] = ToyKeys(9, council.made)
        for node in (sender, 3):
            council.say(node, 1, Status(0, True, 0, 0, 5))
        assert (council.cores[1]._era.view_change_votes.of(1) == 5) == is_left
