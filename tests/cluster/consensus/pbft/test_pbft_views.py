"""PBFT view changes under message loss and restarts."""

from __future__ import annotations

import pytest

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import (
    NULL,
    Checkpoint,
    Claim,
    Commit,
    GotBatch,
    NewView,
    Prepare,
    PrePrepare,
    Request,
    Status,
    ViewChange,
    WantBatch,
    WantState,
    digest_of,
)
from gateway.cluster.consensus.strategy import Snapshot
from tests.cluster.consensus.pbft.pbft_group import PbftGroup
from tests.simulation.liars import ToyKeys


def request_view(council: PbftGroup, view: int, *nodes: int) -> None:
    for node in nodes or tuple(council.cores):
        council.cores[node]._era.start_view_change(view)
    council.pump()


def run_steps(council: PbftGroup, steps: int) -> None:
    for _ in range(steps):
        council.pass_time(100)
        council.deliver_all()


@pytest.mark.parametrize("is_started_again", [False, True])
def test_view_starts_although_first_view_changes_were_lost(*, is_started_again: bool) -> None:
    council = PbftGroup()
    request_view(council, 1)
    if is_started_again:
        for node in council.members.voters:
            council.start(node)
    roles = [(core.audit().role, core.audit().leader) for core in council.cores.values()]
    assert roles == [("candidate", 0)] * 4, "there is no leader during a view change"
    council.drop_messages()
    run_steps(council, 7)
    roles = [(core.audit().role, core.audit().leader) for core in council.cores.values()]
    assert roles == [("follower", 2), ("leader", 2), ("follower", 2), ("follower", 2)]


@pytest.mark.parametrize("view", [0, 1])
@pytest.mark.parametrize("lost", [Commit, Prepare])
def test_restart_during_a_view_causes_no_view_change(view: int, lost: type) -> None:
    """The view's initial slots count as proposed, and the accepted and prepared ones are in the log."""
    council = PbftGroup()
    council.ask(1, b"x")
    council.deliver_all(lambda *delivery: not isinstance(delivery[2], Commit | lost))
    council.drop_messages()
    if view:
        request_view(council, view)
        council.deliver_all(lambda *delivery: isinstance(delivery[2], ViewChange | NewView))
        council.drop_messages()
    for node in council.members.voters:
        council.start(node)
    run_steps(council, 5)
    assert {core.audit().term for core in council.cores.values()} == {view}
    assert {council.done[node][1] for node in council.members.voters} == {(b"x",)}


def test_batch_prepared_by_one_member_survives_view_change_and_restart() -> None:
    """All members resend their votes, although the batch is not proposed again."""
    council = PbftGroup()
    council.ask(1, b"x")
    council.deliver_all(
        lambda _, to, message: isinstance(message, PrePrepare) or (to, type(message)) == (3, Prepare)
    )
    council.drop_messages()
    request_view(council, 1)
    council.deliver_all(lambda *delivery: isinstance(delivery[2], ViewChange | NewView))
    council.drop_messages()
    for node in council.members.voters:
        council.start(node)
    run_steps(council, 5)
    assert {core.audit().term for core in council.cores.values()} == {1}
    assert {council.done[node][1] for node in council.members.voters} == {(b"x",)}


def test_restarted_member_counts_its_own_vote() -> None:
    """That vote is needed when another member is down."""
    council = PbftGroup()
    council.ask(1, b"x")
    council.deliver_all(lambda *delivery: isinstance(delivery[2], PrePrepare))
    council.drop_messages()
    for node in (1, 2, 3):
        council.start(node)
    for _ in range(5):
        council.pass_time(100)
        council.deliver_all(lambda sender, to, _: 4 not in {sender, to})
    assert [council.done[node] for node in (1, 2, 3)] == [{1: (b"x",)}] * 3


def test_missing_batch_of_a_new_view_is_requested() -> None:
    """It is requested before the others commit it, because they may need this member's vote."""
    council = PbftGroup(puppets=(2, 3, 4))
    digest = digest_of(b"x")
    claims = (Claim(1, 0, NULL), Claim(2, 0, digest))
    view_changes = tuple(council.view_change(node, 1, *claims) for node in (2, 3, 4))
    council.inject(2, 1, sign_message(NewView(1, view_changes, (NULL, digest)), council.keys[2]))
    council.inject(3, 1, Commit(0, 3, digest))  # for a slot without a proposal
    council.pass_time(100)
    assert set(council.queued_from(1, WantBatch)) == {WantBatch(2, digest)}


def test_primary_cannot_change_the_initial_slots_of_its_view() -> None:
    """This also holds while the batch is missing, and after a restart."""
    council = PbftGroup(puppets=(2, 3, 4))
    missing, other = (council.batch(council.request(command)) for command in (b"x", b"y"))
    chosen = (digest_of(missing),)
    view_changes = tuple(council.view_change(node, 1, Claim(1, 0, *chosen)) for node in (2, 3, 4))
    request_view(council, 1, 1)
    council.inject(2, 1, PrePrepare(1, 1, digest_of(other), other))
    assert not council.queued_from(1, Prepare), "that view has not begun"
    council.inject(2, 1, sign_message(NewView(1, view_changes, chosen), council.keys[2]))
    for _ in range(2):
        council.inject(2, 1, PrePrepare(1, 1, digest_of(other), other))
        assert not council.queued_from(1, Prepare)
        assert council.cores[1].audit().last == 1
        council.start(1)
    council.inject(2, 1, PrePrepare(1, 1, *chosen, missing))
    assert {message.digest for message in council.queued_from(1, Prepare)} == set(chosen)


def test_votes_of_one_view_do_not_count_in_another() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.ask(1, b"mine")
    (slot,) = council.cores[1]._era.slots.above(0)
    for node in (2, 3, 4):
        council.inject(node, 1, Prepare(1, 1, slot.digest))
    assert not council.queued_from(1, Commit), "of a view that has not begun"
    view_changes = tuple(council.view_change(node, 1) for node in (2, 3, 4))
    council.inject(2, 1, sign_message(NewView(1, view_changes, ()), council.keys[2]))
    for node in (3, 4):
        council.inject(node, 1, Prepare(1, 1, slot.digest))
    assert not council.queued_from(1, Commit), "it was proposed in the view before, and not again"
    council.inject(3, 1, GotBatch(1, batch))
    council.inject(2, 1, PrePrepare(1, 1, digest, batch))
    assert {message.view for message in council.queued_from(1, Prepare)} == {1}


def test_batch_arriving_after_its_view_triggers_no_vote() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    batch = council.batch(council.request(b"x"))
    claim = Claim(1, 0, digest_of(batch))
    for view, by, claims in ((1, 2, (claim,)), (2, 3, ())):
        view_changes = tuple(council.view_change(node, view, *claims) for node in (2, 3, 4))
        chosen = tuple(prepared.digest for prepared in claims)
        council.inject(by, 1, sign_message(NewView(view, view_changes, chosen), council.keys[by]))
        assert council.cores[1].audit().term == view
    council.inject(3, 1, GotBatch(1, batch))
    assert not council.queued_from(1, Prepare)


def test_votes_from_non_members_are_ignored() -> None:
    """The senders may be former or future members."""
    council = PbftGroup(puppets=(1, 3, 4))
    council.keys[9] = ToyKeys(9, council.made)
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.inject(1, 2, PrePrepare(0, 1, digest, batch))
    for node, is_counted in ((9, False), (3, True)):
        council.inject(node, 2, Prepare(0, 1, digest))
        assert bool(council.queued_from(2, Commit)) == is_counted


def test_late_slot_does_not_lower_the_last_slot_number() -> None:
    """Otherwise this member's next proposal would reuse an occupied slot."""
    council = PbftGroup(puppets=(1,))
    for number in (2, 1):
        batch = council.batch(council.request(b"x", timestamp=number))
        council.inject(1, 2, PrePrepare(0, number, digest_of(batch), batch))
        assert council.cores[2].audit().last == 2


def test_request_lost_in_a_view_change_is_reproposed_by_same_primary() -> None:
    council = PbftGroup()
    council.ask(1, b"x")
    council.drop_messages()
    request_view(council, 4)
    run_steps(council, 5)
    assert {core.audit().term for core in council.cores.values()} == {4}
    assert all((b"x",) in council.done[node].values() for node in council.cores)


def test_new_primary_gets_the_full_timeout_for_a_pending_request() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    council.ask(1, b"x")
    view_changes = tuple(council.view_change(node, 1) for node in (2, 3, 4))
    council.inject(2, 1, sign_message(NewView(1, view_changes, ()), council.keys[2]))
    council.pass_time(900)
    later = tuple(council.view_change(node, 2) for node in (2, 3, 4))
    council.inject(3, 1, sign_message(NewView(2, later, ()), council.keys[3]))
    for after_ms, requested_view in ((900, 2), (200, 3)):
        council.pass_time(after_ms)
        assert council.cores[1]._era.view_change_votes.last_vote(1) == requested_view


def test_primary_does_not_suspect_itself() -> None:
    council = PbftGroup()
    council.ask(1, b"x")
    for _ in range(30):
        council.drop_messages()
        council.pass_time(100)
    assert council.cores[1]._era.view_change_votes.last_vote(1) == 0


def test_view_starts_although_one_member_requests_a_later_one() -> None:
    council = PbftGroup()
    request_view(council, 5, 1)
    council.deliver_all()
    request_view(council, 1, 2, 3, 4)
    council.deliver_all()
    assert [core.audit().leader for core in council.cores.values()] == [0, 2, 2, 2]


def test_view_change_with_a_slot_beyond_the_window_is_rejected() -> None:
    council = PbftGroup(puppets=(3, 4))
    for slot, is_taken in ((9, False), (8, True)):
        council.inject(3, 1, council.view_change(3, 1, Claim(slot, 0, b"d")))
        assert (council.cores[1]._era.views.latest_change(3) is not None) == is_taken


def test_missed_new_view_is_resent_once() -> None:
    council = PbftGroup()
    request_view(council, 1, 1, 2, 3)
    council.deliver_all(lambda sender, to, _: 4 not in {sender, to})
    council.drop_messages()
    assert council.cores[4].audit().leader == 1
    run_steps(council, 2)
    assert council.cores[4].audit().leader == 2
    council.pass_time(100)
    council.deliver()
    assert not any(council.queued_from(node, NewView) for node in council.cores)


def test_late_view_change_does_not_replace_a_newer_one() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    for view in (7, 5):
        council.inject(3, 1, council.view_change(3, view))
    assert council.cores[1]._era.views.latest_change(3).view == 7


def test_primary_cannot_skip_more_views_than_there_are_members() -> None:
    """Otherwise Byzantine members could exhaust the view numbers."""
    council = PbftGroup(puppets=(1,))
    run_steps(council, 11)
    for node in (2, 3, 4):
        council.inject(1, node, Status(0, True, 0, 0, 1 << 30))
    assert {core._era.view_change_votes.last_vote(node) for node, core in council.cores.items()} == {4}


def test_late_older_checkpoint_is_ignored() -> None:
    council = PbftGroup()
    for number in range(8):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda sender, _, message: (sender, type(message)) != (4, Checkpoint))
    assert council.cores[1].audit().durable == 8
    council.deliver_all(lambda *delivery: getattr(delivery[2], "slot", 0) == 4)
    assert {core.audit().durable for core in council.cores.values()} == {8}


def test_member_without_its_snapshot_proposes_after_stable_checkpoint() -> None:
    council = PbftGroup()
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.deliver_all()
    del council.snapshots[1]
    council.start(1)
    assert (council.cores[1].audit().applied, council.cores[1].audit().last) == (0, 4)


def test_member_with_snapshot_ahead_of_its_log_proposes_after_it() -> None:
    council = PbftGroup()
    for number in range(3):
        council.ask(1, b"%d" % number)
        council.deliver_all()
    council.snapshots[1] = Snapshot(5, 0, council.members)
    council.laws._reached[1] = 5
    council.start(1)
    assert (council.cores[1].audit().applied, council.cores[1].audit().last) == (5, 5)


def test_member_keeps_its_checkpoint_while_fetching_a_newer_state() -> None:
    """A newer state is held by f + 1 members, but not yet by a quorum."""
    council = PbftGroup(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.inject(node, 1, sign_message(Checkpoint(4, b"state", node), council.keys[node]))
    council.cores[1].snapshot_received(2, Snapshot(4, 0, council.members), 0, 0)
    council.laws._reached = dict.fromkeys((2, 3, 4), 8)
    council.pump()
    council.cores[1]._era.checkpoints._proofs.clear()
    for node in (2, 3):
        council.inject(node, 1, sign_message(Checkpoint(8, b"state", node), council.keys[node]))
    for _ in range(12):
        council.pass_time(100)
    assert council.queued_from(1, WantState)
    assert council.cores[1].audit().durable == 4
    council.cores[1].snapshot_received(2, Snapshot(3, 0, council.members), 0, 0)
    assert council.cores[1].audit().applied == 4, "an older state comes late"


def test_lagging_member_resumes_after_the_newest_stable_checkpoint() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.inject(node, 1, sign_message(Checkpoint(4, b"state", node), council.keys[node]))
    council.laws._reached = dict.fromkeys((2, 3, 4), 4)
    for _ in range(12):
        council.pass_time(100)
    audit = council.cores[1].audit()
    assert (audit.applied, audit.durable, audit.last) == (0, 4, 4)


def test_read_completes_although_its_slot_was_missed() -> None:
    """The snapshot that arrives instead contains everything that the read must see."""
    council = PbftGroup()
    council.cores[4].read_index(7, 0)
    council.pump()
    council.deliver_all(lambda sender, to, message: to != 4 and (sender != 4 or isinstance(message, Request)))
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda sender, to, _: 4 not in {sender, to})
    council.drop_messages()
    assert council.reads == []
    run_steps(council, 25)
    assert council.reads == [(4, 7)]


@pytest.mark.parametrize("missed_by", [(1,), (1, 2, 3, 4)])
def test_missed_checkpoints_are_resent_on_the_next_status(missed_by: tuple[int, ...]) -> None:
    council = PbftGroup()
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda _, to, message: not (to in missed_by and isinstance(message, Checkpoint)))
    assert {council.cores[node].audit().durable for node in missed_by} == {0}
    council.drop_messages()
    council.pass_time(100)
    council.deliver_all()
    assert {core.audit().durable for core in council.cores.values()} == {4}


def test_log_is_kept_until_the_member_has_its_own_snapshot() -> None:
    """The snapshots of other members do not help after a restart."""
    council = PbftGroup()
    council.is_saving = False
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.deliver_all()
    for node in (2, 3, 4):
        council.cores[node].on_checkpointed(4, b"state 4")
    council.pump()
    council.deliver_all()
    assert council.cores[1].audit().durable == 4
    assert council.disposable == dict.fromkeys((2, 3, 4), 4)


def test_primary_is_not_suspected_while_an_era_ends() -> None:
    """It accepts no new requests then, because members wait for a quorum to have the final state."""
    council = PbftGroup(5)
    council.request_membership((1, 2, 3, 4), 1, 2, 3, 4)
    council.deliver_all(lambda *delivery: not isinstance(delivery[2], Checkpoint))
    council.ask(2, b"x")
    for _ in range(30):
        council.pass_time(100)
        council.drop_messages()
    assert council.cores[2]._next_members is not None
    assert council.cores[2]._era.view_change_votes.last_vote(2) == 0
