"""PBFT membership changes by quorum at a single slot, and the primary can name its successor."""

from __future__ import annotations

import pytest

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.membership import OPINIONS_MAX, MembershipState
from gateway.cluster.consensus.pbft.messages import (
    Checkpoint,
    Commit,
    MembershipVote,
    Message,
    NewView,
    Proof,
    Request,
    Status,
    WantState,
    digest_of,
)
from gateway.cluster.consensus.pbft.views import first_view
from gateway.cluster.consensus.strategy import Members, NodeId, RequestRejected, Transfer
from tests.cluster.consensus.pbft.pbft_group import PbftGroup
from tests.simulation.liars import ToyKeys

FOUR = (1, 2, 3, 4)
FIVE = (1, 2, 3, 4, 5)


def membership_vote(member: NodeId, *opinions: tuple[NodeId, bool]) -> Request:
    return Request(member, 1, (b"",), opinions=tuple(MembershipVote(*opinion) for opinion in opinions))


def rejection_reason(council: PbftGroup, node: NodeId, change: Members | Transfer) -> str:
    core = council.cores[node]
    core.reconfigure(change, 7, council.now_ns)
    ready = core.ready(council.now_ns)
    return (
        "".join(event.reason or "refused" for event in ready.events if isinstance(event, RequestRejected))
        if ready
        else ""
    )


def run_steps(council: PbftGroup, steps: int = 25) -> None:
    for _ in range(steps):
        council.deliver_all()
        council.pass_time(100)


def test_adding_or_removing_a_member_requires_a_quorum() -> None:
    roll = MembershipState()
    assert roll.apply_votes([membership_vote(1, (5, True)), membership_vote(2, (5, True))], FOUR, 1) == FOUR
    assert (
        roll.apply_votes([membership_vote(2, (5, True)), membership_vote(9, (5, True))], FOUR, 2) == FOUR
    ), "duplicate votes and votes of non-members do not count"
    assert 9 not in roll.opinions
    assert roll.apply_votes([membership_vote(3, (5, True))], FOUR, 3) == FIVE
    assert (roll.era, roll.origin) == (1, 3)
    assert roll.apply_votes([membership_vote(member, (1, False)) for member in (1, 2, 3)], FIVE, 4) == FIVE
    assert roll.apply_votes([membership_vote(5, (1, False))], FIVE, 5) == (2, 3, 4, 5)
    assert (roll.era, roll.origin, roll.gone) == (2, 5, [1])
    readd_votes = [membership_vote(member, (1, True)) for member in (2, 3, 4, 5)]
    assert roll.apply_votes(readd_votes, (2, 3, 4, 5), 6) == (2, 3, 4, 5), "member IDs cannot be reused"


def test_member_can_withdraw_its_membership_vote() -> None:
    roll = MembershipState()
    roll.apply_votes(
        [membership_vote(1, (5, True)), membership_vote(2, (5, True)), membership_vote(2, (5, False))],
        FOUR,
        1,
    )
    assert roll.apply_votes([membership_vote(3, (5, True))], FOUR, 2) == FOUR
    assert roll.apply_votes([membership_vote(2, (5, True))], FOUR, 3) == FIVE


def test_membership_votes_per_member_are_limited() -> None:
    roll = MembershipState()
    roll.apply_votes([membership_vote(1, *((node, True) for node in range(10, 1000)))], FOUR, 1)
    assert len(roll.opinions[1]) == OPINIONS_MAX


def test_removed_member_cannot_rejoin_or_submit_requests() -> None:
    council = PbftGroup(5)
    council.ask(1, b"first")  # so that the era ends between two checkpoints
    council.deliver_all()
    council.request_membership((1, 2, 3, 4), 1, 2, 3, 4)
    run_steps(council)
    assert {core.audit().members.voters for core in council.cores.values()} == {FOUR}
    assert "member IDs cannot be reused" in rejection_reason(council, 1, Members(FIVE))
    core = council.cores[5]
    core.propose(b"x", 8, 0)
    (event,) = core.ready(council.now_ns).events
    assert event.reason == "member 5 is not currently a voter in this cluster"
    for change in (Members(FOUR), Transfer(1)):
        assert rejection_reason(council, 5, change) == event.reason
    core.read_index(9, 0)
    (rejection,) = core.ready(council.now_ns).events
    assert rejection == RequestRejected(9, event.reason, 0)
    request = sign_message(Request(5, 1 << 40, (b"x",)), council.keys[5])
    council.inject(2, 1, request)
    run_steps(council)
    assert all((b"x",) not in done.values() for done in council.done.values())


def test_group_cannot_shrink_below_four_members() -> None:
    council = PbftGroup()
    assert "found 3 members, expected 4 or more" in rejection_reason(council, 1, Members((1, 2, 3)))
    roll = MembershipState()
    assert roll.apply_votes([membership_vote(member, (4, False)) for member in FOUR], FOUR, 1) == FOUR


@pytest.mark.integration
def test_era_change_completes_after_a_restart() -> None:
    """All members restart, either before or after a quorum is known to have the era's final state."""
    for waits in (0, 1, 2, 3, 4):
        council = PbftGroup(5)
        council.request_membership((1, 2, 3, 4), 1, 2, 3, 4)
        while not any(core._next_members for core in council.cores.values()):
            council.deliver()
        for _ in range(waits):
            council.deliver()
        council.drop_messages()
        for node in council.members.voters:
            council.start(node)
        council.ask(2, b"x")
        run_steps(council, 40)
        for node in FOUR:
            assert council.cores[node].audit().members.voters == FOUR, (waits, node)
            assert (b"x",) in council.done[node].values(), (waits, node)


def test_primary_transfers_leadership_to_the_named_member() -> None:
    council = PbftGroup()
    assert rejection_reason(council, 2, Transfer(3)) == "this member is not the leader"
    assert rejection_reason(council, 1, Transfer(9)) == "member 9 is not a voter"
    waits = PbftGroup()
    waits.cores[2]._era.start_view_change(1)
    assert rejection_reason(waits, 2, Transfer(3)) == "this member is not the leader", (
        "it does not lead that view yet"
    )
    run_steps(council, 11)
    assert not rejection_reason(council, 1, Transfer(1))
    assert council.cores[1]._era.view_change_votes.last_vote(1) == 0, "it is already the leader"
    assert not rejection_reason(council, 1, Transfer(3))
    run_steps(council, 2)
    assert {core.audit().leader for core in council.cores.values()} == {3}
    assert {core.audit().term for core in council.cores.values()} == {2}


@pytest.mark.slow
def test_byzantine_members_cannot_pass_leadership_back_and_forth_forever() -> None:
    """Members 1 and 4 start views, do nothing in them, and name each other as successor."""
    council = PbftGroup(7, puppets=(1, 4))
    council.ask(2, b"x")
    for _ in range(80):
        council.deliver_all()
        council.pass_time(100)
        views = council.cores[2]._era.views
        liar, other = (1, 4) if views.primary() == 1 else (4, 1)
        if views.primary() != liar:
            continue
        for node in council.cores:
            if views.is_active:
                council.inject(liar, node, Status(views.view, True, 0, 0, views.next_view_led_by(other)))
            elif (
                len(changes := [change for change in views._changes.values() if change.view == views.view])
                >= 5
            ):
                council.inject(
                    liar, node, sign_message(NewView(views.view, tuple(changes), ()), council.keys[liar])
                )
    assert all((b"x",) in council.done[node].values() for node in council.cores)


def test_member_without_a_new_members_key_keeps_working() -> None:
    """Its operator has not configured the key yet, but a quorum of the others has it."""
    council = PbftGroup()
    keys = council.keys[4]
    original_code = keys.code

    def code(to: NodeId, body: bytes) -> bytes:
        if to == 5:
            raise KeyError(to)
        return original_code(to, body)

    keys.code = code  # type: ignore[method-assign]  # simulate a missing key
    council.join(5)
    council.request_membership(FIVE, 1, 2, 3)
    run_steps(council)
    council.ask(4, b"x")
    run_steps(council, 5)
    assert all((b"x",) in council.done[node].values() for node in FIVE)


@pytest.mark.slow
@pytest.mark.parametrize(("members", "fails"), [(7, 0), (5, 3)])
def test_member_that_missed_membership_changes_rejoins(members: int, fails: NodeId) -> None:
    """Too few of the members that it knows are left to give it a proof."""
    council = PbftGroup(members)

    def without_fourth(sender: NodeId, to: NodeId, _: Message) -> bool:
        return 4 not in {sender, to}

    for leaves in range(members, 4, -1):
        council.request_membership(tuple(range(1, leaves)), 1, 2, 3, *range(5, leaves + 1))
        for _ in range(12):
            council.deliver_all(without_fourth)
            council.drop_messages()
            council.pass_time(100)
        del council.cores[leaves]  # it is switched off
    assert council.cores[1].audit().members.voters == FOUR
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.deliver_all(without_fourth)
    council.cores.pop(fails, None)  # now the others need member 4
    run_steps(council, 40)
    council.ask(4, b"x")
    run_steps(council, 5)
    assert all((b"x",) in council.done[node].values() for node in FOUR if node != fails)


def test_status_from_a_later_era_does_not_change_the_view() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.inject(node, 1, Status(first_view(1), True, 0, 0, first_view(1)))
    council.pass_time(100)
    assert (council.cores[1].audit().term, council.cores[1]._era.view_change_votes.last_vote(1)) == (0, 0)


def test_votes_from_another_era_are_ignored() -> None:
    """That era may have different members, or a different decision in the slot."""
    council = PbftGroup(puppets=(2, 3, 4))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.ask(1, b"mine")
    council.cores[1]._era.slots.at(1).batches[digest] = batch
    for era, is_decided in ((1, False), (0, True)):
        for node in (2, 3, 4):
            council.inject(node, 1, Commit(first_view(era), 1, digest))
        assert bool(council.done[1]) == is_decided


def test_lagging_member_does_not_suspect_the_primary() -> None:
    """The request that it waits for was committed without it."""
    for is_behind in (True, False):
        council = PbftGroup(puppets=(1, 3, 4))
        council.laws._reached = dict.fromkeys((1, 3, 4), 4)
        council.ask(2, b"x")
        if is_behind:
            proof = tuple(
                sign_message(Checkpoint(4, b"state 4", node), council.keys[node]) for node in (1, 3, 4)
            )
            council.inject(3, 2, Proof(proof))
        for _ in range(30):
            council.pass_time(100)
        assert (council.cores[2]._era.view_change_votes.last_vote(2) == 0) == is_behind


def test_only_one_snapshot_per_member_is_in_flight() -> None:
    council = PbftGroup()
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.deliver_all()
    council.snapshot_requests.clear()
    for expected in (1, 1):
        council.inject(4, 1, WantState(0))
        assert council.snapshot_requests == [(1, 4)] * expected
    council.cores[1].snapshot_sent(4, is_taken=False)
    council.inject(4, 1, WantState(0))
    assert council.snapshot_requests == [(1, 4)] * 2
    council.cores[1].snapshot_sent(4, is_taken=True)
    council.inject(4, 1, WantState(99))
    assert council.snapshot_requests == [(1, 4)] * 2, "we have nothing newer"


def test_all_members_checkpoint_when_one_requests_it() -> None:
    council = PbftGroup()
    council.cores[2].want_checkpoint()
    council.pump()
    council.deliver_all()
    assert {node: snapshot.index for node, snapshot in council.snapshots.items()} == dict.fromkeys(FOUR, 1)


def test_non_member_cannot_trigger_a_view_change() -> None:
    """It cannot do so even together with a Byzantine member."""
    for sender, is_left in ((9, False), (4, True)):
        council = PbftGroup(puppets=(3, 4))
        council.keys[9] = ToyKeys(9, council.made)
        for node in (sender, 3):
            council.inject(node, 1, Status(0, True, 0, 0, 5))
        assert (council.cores[1]._era.view_change_votes.last_vote(1) == 5) == is_left
