"""PBFT, tested against the statements in "Practical Byzantine Fault Tolerance" (OSDI 1999)."""

from __future__ import annotations

import itertools

import msgspec
import pytest

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.clients import TIMESTAMPS_KEPT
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
    Proof,
    Reply,
    Status,
    ViewChange,
    digest_of,
)
from gateway.cluster.consensus.pbft.replies import agreed_result
from gateway.cluster.consensus.strategy import Snapshot
from gateway.core.errors import LocalProtocolError
from tests.cluster.consensus.pbft.pbft_group import CLIENT, PbftGroup


def prepares(council: PbftGroup, node: int) -> list[bytes]:
    """Return the digests of a member's queued prepare messages, to any recipient."""
    return [message.digest for message in council.queued_from(node, Prepare)]


def test_3f_plus_1_is_the_minimum_number_of_replicas() -> None:
    """Section 3. Smaller groups are rejected."""
    assert [sizes.max_faulty_of(members) for members in (4, 5, 6, 7, 10)] == [1, 1, 1, 2, 3]
    with pytest.raises(LocalProtocolError, match=r"found 3 members, expected 4 or more"):
        PbftGroup(3)


def test_quorums_share_an_honest_member_and_honest_members_form_a_quorum() -> None:
    for members in range(4, 40):
        faults, quorum = sizes.max_faulty_of(members), sizes.quorum_size(members)
        assert 2 * quorum - members >= faults + 1
        assert 2 * (quorum - 1) - members < faults + 1, "the quorum is larger than necessary"
        assert members - faults >= quorum


def test_client_waits_for_f_plus_1_matching_replies() -> None:
    """Section 4.1."""
    replies = {1: Reply(0, CLIENT, 1, 1, b"lie"), 2: Reply(0, CLIENT, 1, 2, b"true")}
    assert agreed_result(replies, 1) is None
    replies[3] = Reply(7, CLIENT, 1, 3, b"true")
    assert agreed_result(replies, 1) == b"true"


def test_backup_accepts_pre_prepare_only_if_all_conditions_hold() -> None:
    """Section 4.2: each of the four conditions is violated in turn."""
    council = PbftGroup(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    unsigned = council.batch(msgspec.structs.replace(council.request(b"y"), signature=b"12345678"))
    for invalid in (
        PrePrepare(0, 1, digest_of(unsigned), unsigned),  # the signatures are correct
        PrePrepare(0, 1, NULL, batch),  # d is the digest of m
        PrePrepare(1, 1, digest, batch),  # the backup is in view v
        PrePrepare(0, 0, digest, batch),  # between h …
        PrePrepare(0, 9, digest, batch),  # … and H
    ):
        council.inject(1, 2, invalid)
        assert not prepares(council, 2), invalid
    council.inject(3, 2, PrePrepare(0, 1, digest, batch))  # it comes from the primary
    assert not prepares(council, 2)
    council.inject(1, 2, PrePrepare(0, 1, digest, batch))
    assert set(prepares(council, 2)) == {digest}


def test_conflicting_pre_prepare_for_same_view_and_slot_is_rejected() -> None:
    """Section 4.2. This also holds after a restart."""
    council = PbftGroup(puppets=(1,))
    first, other = (council.batch(council.request(command)) for command in (b"x", b"y"))
    council.inject(1, 2, PrePrepare(0, 1, digest_of(first), first))
    council.inject(1, 2, PrePrepare(0, 1, digest_of(other), other))
    council.start(2)
    council.inject(1, 2, PrePrepare(0, 1, digest_of(other), other))
    assert set(prepares(council, 2)) == {digest_of(first)}


def test_prepared_requires_2f_prepares_from_different_backups() -> None:
    """Section 4.2. No member counts twice, and the primary does not count."""
    council = PbftGroup(puppets=(1, 3, 4))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.inject(1, 2, PrePrepare(0, 1, digest, batch))
    council.inject(1, 2, Prepare(0, 1, digest))
    council.inject(3, 2, Prepare(0, 1, NULL))
    council.inject(3, 2, Prepare(0, 1, digest))  # conflicts with its earlier prepare
    assert not council.queued_from(2, Commit)
    council.inject(4, 2, Prepare(0, 1, digest))
    assert council.queued_from(2, Commit)


def test_request_with_old_timestamp_is_discarded() -> None:
    """Section 4.2. A primary may propose a request twice in one batch, and again in the next."""
    council = PbftGroup()
    request = council.request(b"x")
    for slot in (1, 2):
        council.cores[1]._era.agreement.propose(slot, council.batch(request, request))
        council.pump()
        council.deliver_all()
    assert council.done[3] == {1: (b"x",), 2: ()}


def test_request_is_executed_once_however_many_follow_it() -> None:
    """Section 4.2. Members keep a client's recent timestamps and treat older ones as executed."""
    council = PbftGroup()
    valve = council.request(b"open the valve")
    since = [council.request(b"read", timestamp=2 + number) for number in range(TIMESTAMPS_KEPT + 74)]
    for slot, requests in enumerate(([valve], since[:500], since[500:], [valve, since[0]]), 1):
        council.cores[1]._era.agreement.propose(slot, council.batch(*requests))
        council.pump()
        council.deliver_all()
    assert [len(council.done[3][slot]) for slot in (1, 2, 3, 4)] == [1, 500, TIMESTAMPS_KEPT - 426, 0]


def test_checkpoint_with_2f_plus_1_proof_is_stable_and_moves_watermarks() -> None:
    """Section 4.3."""
    council = PbftGroup(puppets=(3, 4))
    duplicates = [sign_message(Checkpoint(4, b"state 4", 3), council.keys[3]) for _ in range(3)]
    for lie in duplicates:
        council.inject(3, 1, lie)
    for node in (1, 2):
        assert council.cores[node].audit().durable == 0
    honest_group = PbftGroup()
    for number in range(5):
        honest_group.ask(1, b"%d" % number)
        honest_group.deliver_all()
    for core in honest_group.cores.values():
        assert core.audit().durable == 4
        assert not core._era.slots.is_within(4)
        assert core._era.slots.is_within(12)
        assert not core._era.slots.is_within(13)


def test_backup_starts_view_change_when_a_request_times_out() -> None:
    """Section 4.4, but only once a quorum agrees. "It stops the timer when it is no longer waiting"."""
    council = PbftGroup()
    council.ask(2, b"x")
    council.deliver_all()
    council.pass_time(5000)
    assert not council.queued_from(2, ViewChange)
    council.drop_messages()
    council.ask(2, b"y")
    council.drop_messages()
    council.pass_time(900)
    assert not council.queued_from(2, ViewChange)
    council.pass_time(200)
    assert {status.wanted for status in council.queued_from(2, Status)} == {0, 1}
    assert not council.queued_from(2, ViewChange), "not alone: it would have no vote if the others went on"
    council.deliver_all(lambda *delivery: isinstance(delivery[2], Status))
    assert not council.queued_from(2, ViewChange)
    council.inject(3, 2, Status(0, True, 1, 1, 1))
    council.inject(4, 2, Status(0, True, 1, 1, 1))
    assert {change.view for change in council.queued_from(2, ViewChange)} == {1}


def test_gap_is_filled_with_the_null_request() -> None:
    """Section 4.4: slot 1 was lost and slot 2 was prepared."""
    council = PbftGroup(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    for node in (2, 3, 4):
        council.inject(1, node, PrePrepare(0, 2, digest_of(batch), batch))
    council.deliver_all()
    for _ in range(30):
        council.pass_time(100)
        council.deliver_all()
    assert [council.done[node] for node in (2, 3, 4)] == [{1: (), 2: (b"x",)}] * 3


def test_new_view_requires_2f_plus_1_view_changes_and_correct_o() -> None:
    """Section 4.4: a backup "verifies the correctness of O by performing a computation similar"."""
    council = PbftGroup(puppets=(2, 3, 4))
    batch = digest_of(b"x")
    claim = Claim(1, 0, batch)
    view_changes = tuple(council.view_change(node, 1, claim) for node in (2, 3, 4))

    def send_new_view(*changes: ViewChange, chosen: tuple[bytes, ...] = (batch,), by: int = 2) -> int:
        council.inject(by, 1, sign_message(NewView(1, changes, chosen), council.keys[by]))
        view: int = council.cores[1].audit().term
        return view

    assert send_new_view(*view_changes[:2]) == 0
    assert send_new_view(view_changes[0], view_changes[0], view_changes[1]) == 0, "duplicate view-change"
    assert send_new_view(*view_changes, chosen=()) == 0
    assert send_new_view(*view_changes, chosen=(NULL,)) == 0
    assert send_new_view(*view_changes, by=3) == 0, "not his view"
    later = sign_message(NewView(5, view_changes, (batch,)), council.keys[2])
    council.inject(2, 1, later)
    assert council.cores[1].audit().term == 0, "the view changes are for another view"
    forged = msgspec.structs.replace(view_changes[2], stable=4)
    assert send_new_view(*view_changes[:2], forged) == 0
    assert send_new_view(*view_changes) == 1


def test_new_view_with_forged_or_unsound_view_change_is_rejected() -> None:
    """It is rejected even though O was computed correctly from its view-changes."""
    council = PbftGroup(puppets=(2, 3, 4))
    batch = digest_of(b"x")
    claim, late = Claim(1, 0, batch), Claim(1, 1, batch)
    view_changes = tuple(council.view_change(node, 1, claim) for node in (2, 3))
    forged = sign_message(ViewChange(1, 4, 0, (), (claim,), (claim,)), council.keys[2])
    unsound = council.view_change(4, 1, late)
    unproven = sign_message(
        ViewChange(1, 4, 0, (Checkpoint(0, b"", 4),), (claim,), (claim,)), council.keys[4]
    )
    non_member = sign_message(ViewChange(1, 99, 0, (), (claim,), (claim,)), council.keys[99])
    for invalid in (forged, unsound, unproven, non_member):
        council.inject(4, 1, invalid)
        council.inject(2, 1, sign_message(NewView(1, (*view_changes, invalid), (batch,)), council.keys[2]))
        assert council.cores[1].audit().term == 0, invalid
    council.inject(
        2,
        1,
        sign_message(
            NewView(1, (*view_changes, council.view_change(4, 1, claim)), (batch,)), council.keys[2]
        ),
    )
    assert council.cores[1].audit().term == 1


def test_member_that_missed_a_checkpoint_is_sent_its_proof() -> None:
    council = PbftGroup()
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.deliver_all()
    for stable, is_sent in ((4, False), (0, True)):
        council.drop_messages()
        council.inject(4, 1, Status(0, True, stable, 5))
        proofs = [proof for proof in council.queued_from(1, Proof) if len(proof.checkpoints) >= 3]
        assert [{checkpoint.slot for checkpoint in proof.checkpoints} for proof in proofs] == [{4}] * is_sent


def test_missed_checkpoint_message_is_resent() -> None:
    council = PbftGroup()
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda *delivery: not isinstance(delivery[2], Checkpoint))
    council.drop_messages()
    council.inject(4, 1, Status(0, True, 0, 4))
    assert {
        (checkpoint.slot, checkpoint.member)
        for proof in council.queued_from(1, Proof)
        for checkpoint in proof.checkpoints
    } == {(4, 1)}


def test_votes_are_kept_until_a_quorum_has_the_checkpoint() -> None:
    """A local snapshot is not enough: in a view change, the others rely on this member's votes."""
    council = PbftGroup()
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.deliver_all(lambda *delivery: not isinstance(delivery[2], Checkpoint))
    assert (council.cores[2]._era.stable_checkpoints.snapshot_index, council.disposable) == (4, {})
    council.deliver_all()
    assert council.disposable == dict.fromkeys(council.members.voters, 4)


def test_primary_discards_assignments_of_executed_requests() -> None:
    council = PbftGroup()
    for number in range(6):
        council.ask(2, b"%d" % number)
        council.deliver_all()
    assert len(council.done[1]) == 6
    assert not council.cores[1]._era._primary.assigned


def test_only_missing_batches_are_accepted() -> None:
    """Otherwise a Byzantine member could exhaust the memory."""
    council = PbftGroup(puppets=(2, 3, 4))
    missing = council.batch(council.request(b"x"))
    for node in (2, 3, 4):
        council.inject(node, 1, Commit(0, 1, digest_of(missing)))
    batches = council.cores[1]._era.slots.at(1).batches
    for batch, is_taken in ((b"anything", False), (missing, True)):
        council.inject(2, 1, GotBatch(1, batch))
        assert (digest_of(batch) in batches) == is_taken


def test_new_view_does_not_roll_back_a_checkpoint() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.inject(node, 1, sign_message(Checkpoint(4, b"state", node), council.keys[node]))
    council.cores[1].snapshot_received(2, Snapshot(4, 0, council.members), 0, 0)
    council.laws._reached = dict.fromkeys((2, 3, 4), 4)
    council.pump()
    assert council.cores[1].audit().durable == 4
    view_changes = tuple(council.view_change(node, 1) for node in (2, 3, 4))  # without a checkpoint
    council.inject(2, 1, sign_message(NewView(1, view_changes, ()), council.keys[2]))
    audit = council.cores[1].audit()
    assert (audit.term, audit.durable, audit.last) == (1, 4, 4)


def test_member_never_returns_to_an_earlier_view() -> None:
    """Otherwise replaying a validly signed new-view would make members vote twice."""
    council = PbftGroup(puppets=(2, 3, 4))
    for view, by in ((2, 3), (1, 2), (2, 3)):
        view_changes = tuple(council.view_change(node, view) for node in (2, 3, 4))
        council.inject(by, 1, sign_message(NewView(view, view_changes, ()), council.keys[by]))
        assert council.cores[1].audit().term == 2


def test_member_joins_view_change_only_after_f_plus_1_requests() -> None:
    """Section 4.5.2: "it sends a view-change message for the smallest view in the set"."""
    council = PbftGroup(puppets=(3, 4))
    council.inject(3, 1, council.view_change(3, 7))
    council.inject(3, 1, council.view_change(3, 8))
    assert council.cores[1].audit().term == 0
    council.inject(4, 1, council.view_change(4, 5))
    assert {change.view for change in council.queued_from(1, ViewChange)} == {5}


def test_timeout_doubles_with_each_failed_view() -> None:
    """Section 4.5.2."""
    council = PbftGroup(puppets=(2, 3))
    council.ask(4, b"x")
    lasted = []
    for view in range(1, 4):  # member 4 is the primary of the next view
        began_ns = council.now_ns
        for _ in range(200):
            council.pass_time(100)
            council.drop_messages()
            if council.cores[4]._era.view_change_votes.last_vote(4) == view:
                break
        lasted.append((council.now_ns - began_ns) // 1_000_000)
        for node in (2, 3):
            council.inject(node, 4, council.view_change(node, view))
        assert council.cores[4].audit().term == view
    assert [round(later / before) for before, later in itertools.pairwise(lasted)] == [2, 2]


def test_batch_time_must_be_close_to_the_local_clock() -> None:
    """Section 4.6."""
    council = PbftGroup(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    council.wall_ms[2] = council.settings.skew_ms + 1
    council.wall_ms[3] = council.settings.skew_ms
    for node in (2, 3):
        council.inject(1, node, PrePrepare(0, 1, digest_of(batch), batch))
    assert not prepares(council, 2)
    assert prepares(council, 3)


@pytest.mark.integration
def test_client_or_primary_cannot_exhaust_memory_of_others() -> None:
    council = PbftGroup(puppets=(1,))
    requests = council.cores[2]._requests
    for number in range(30):
        council.inject(1, 2, council.request(b"x" * (1 << 20), timestamp=number + 1))
    assert 0 < len(requests.pending) <= council.settings.client_bytes >> 20
    council.inject(1, 2, council.request(b"x" * (5 << 20), timestamp=99))
    assert (CLIENT, 99) not in requests.pending
    large = council.batch(council.request(b"x" * (6 << 20)))
    council.inject(1, 3, PrePrepare(0, 1, digest_of(large), large))
    assert not prepares(council, 3)


@pytest.mark.integration
def test_honest_primary_keeps_batches_within_the_size_limit() -> None:
    council = PbftGroup()
    for size in (1 << 20, 4 << 20):
        for client in (2, 3):
            council.ask(client, b"x" * (size - 200))
    council.deliver_all()
    assert sum(len(commands) for commands in council.done[4].values()) == 4
    assert council.cores[4].audit().term == 0


def test_initial_snapshot_needs_no_proof() -> None:
    """All members have the same snapshot. A view change, a restart and the next checkpoint build on it."""
    council = PbftGroup()
    for node in council.members.voters:
        council.logs[node].clear()
        council.snapshots[node] = Snapshot(47, 0, council.members)
        council.laws._reached[node] = 47
    for node in council.members.voters:
        council.start(node)
    council.drop_messages()
    council.ask(2, b"x")
    council.deliver_all()
    assert council.done[3] == {48: (b"x",)}
    for node in (2, 3, 4):
        council.cores[node]._era.start_view_change(1)
    council.pump()
    council.deliver_all()
    council.start(3)
    council.ask(3, b"y")
    for _ in range(20):
        council.deliver_all()
        council.pass_time(100)
    assert [council.done[node][49] for node in council.members.voters] == [(b"y",)] * 4
    assert {core.audit().durable for core in council.cores.values()} == {48}


def test_state_vouched_for_by_f_plus_1_members_is_accepted_and_counts() -> None:
    """Section 4.4: a lagging member may be needed for the next stable checkpoint, so it cannot
    wait for one.
    """
    council = PbftGroup(puppets=(1, 2, 3))
    state = Snapshot(4, 0, council.members)
    for node, is_vouched in ((2, False), (3, True)):
        council.inject(node, 4, sign_message(Checkpoint(4, b"state", node), council.keys[node]))
        assert council.cores[4].is_vouched(4, b"state") == is_vouched
    assert not council.cores[4].is_vouched(4, b"lie")
    council.cores[4].snapshot_received(2, state, 0, 0)
    council.laws._reached = dict.fromkeys((1, 2, 3), 4)
    council.pump()
    assert {(checkpoint.slot, checkpoint.digest) for checkpoint in council.queued_from(4, Checkpoint)} == {
        (4, b"state")
    }
    assert council.cores[4].audit().durable == 4
