"""PBFT, by the sentences of "Practical Byzantine Fault Tolerance" (OSDI 1999) that its code follows."""

from __future__ import annotations

import itertools

import msgspec
import pytest

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.clients import REMEMBERED
from gateway.cluster.consensus.pbft.keys import signed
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
from gateway.cluster.consensus.pbft.replies import agreed
from gateway.cluster.consensus.strategy import Snapshot
from gateway.core.errors import LocalProtocolError
from tests.cluster.consensus.council import CLIENT, Council


def prepares(council: Council, node: int) -> list[bytes]:
    """Digests that a member prepares, to whomever."""
    return [message.digest for message in council.heard(node, Prepare)]


def test_3f_plus_1_is_the_minimum_number_of_replicas() -> None:
    """Section 3. Fewer are refused."""
    assert [sizes.faults_of(members) for members in (4, 5, 6, 7, 10)] == [1, 1, 1, 2, 3]
    with pytest.raises(LocalProtocolError, match=r"found 3 members, expected 4 or more"):
        Council(3)


def test_two_quorums_have_an_honest_member_in_common_and_the_honest_are_one() -> None:
    for members in range(4, 40):
        faults, quorum = sizes.faults_of(members), sizes.quorum_of(members)
        assert 2 * quorum - members >= faults + 1
        assert 2 * (quorum - 1) - members < faults + 1, "more than needed"
        assert members - faults >= quorum


def test_the_client_waits_for_f_plus_1_replies_from_different_replicas_with_the_same_result() -> None:
    """Section 4.1."""
    replies = {1: Reply(0, CLIENT, 1, 1, b"lie"), 2: Reply(0, CLIENT, 1, 2, b"true")}
    assert agreed(replies, 1) is None
    replies[3] = Reply(7, CLIENT, 1, 3, b"true")
    assert agreed(replies, 1) == b"true"


def test_a_backup_accepts_a_pre_prepare_provided() -> None:
    """Section 4.2: the four conditions, each of them alone not met."""
    council = Council(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    unsigned = council.batch(msgspec.structs.replace(council.request(b"y"), signature=b"12345678"))
    for wrong in (
        PrePrepare(0, 1, digest_of(unsigned), unsigned),  # signatures correct
        PrePrepare(0, 1, NULL, batch),  # d is the digest for m
        PrePrepare(1, 1, digest, batch),  # it is in view v
        PrePrepare(0, 0, digest, batch),  # between h …
        PrePrepare(0, 9, digest, batch),  # … and H
    ):
        council.say(1, 2, wrong)
        assert not prepares(council, 2), wrong
    council.say(3, 2, PrePrepare(0, 1, digest, batch))  # by the primary
    assert not prepares(council, 2)
    council.say(1, 2, PrePrepare(0, 1, digest, batch))
    assert set(prepares(council, 2)) == {digest}


def test_it_has_not_accepted_a_pre_prepare_for_view_v_and_number_n_with_a_different_digest() -> None:
    """Section 4.2; and it remembers that over a restart."""
    council = Council(puppets=(1,))
    one, other = (council.batch(council.request(command)) for command in (b"x", b"y"))
    council.say(1, 2, PrePrepare(0, 1, digest_of(one), one))
    council.say(1, 2, PrePrepare(0, 1, digest_of(other), other))
    council.start(2)
    council.say(1, 2, PrePrepare(0, 1, digest_of(other), other))
    assert set(prepares(council, 2)) == {digest_of(one)}


def test_prepared_takes_2f_prepares_from_different_backups() -> None:
    """Section 4.2. Nobody counts twice, and the primary is none of them."""
    council = Council(puppets=(1, 3, 4))
    batch = council.batch(council.request(b"x"))
    digest = digest_of(batch)
    council.say(1, 2, PrePrepare(0, 1, digest, batch))
    council.say(1, 2, Prepare(0, 1, digest))
    council.say(3, 2, Prepare(0, 1, NULL))
    council.say(3, 2, Prepare(0, 1, digest))  # he said something else before
    assert not council.heard(2, Commit)
    council.say(4, 2, Prepare(0, 1, digest))
    assert council.heard(2, Commit)


def test_requests_with_an_old_timestamp_are_discarded_to_guarantee_exactly_once_semantics() -> None:
    """Section 4.2. A primary may propose what it likes: twice in a batch, and in the next."""
    council = Council()
    request = council.request(b"x")
    for slot in (1, 2):
        council.cores[1]._era.agreement.propose(slot, council.batch(request, request))
        council.pump()
        council.settle()
    assert council.done[3] == {1: (b"x",), 2: ()}


def test_a_request_is_carried_out_once_however_many_of_that_client_came_since() -> None:
    """Section 4.2. Members remember some timestamps of a client; what is older was done as well."""
    council = Council()
    valve = council.request(b"open the valve")
    since = [council.request(b"read", timestamp=2 + number) for number in range(REMEMBERED + 74)]
    for slot, requests in enumerate(([valve], since[:500], since[500:], [valve, since[0]]), 1):
        council.cores[1]._era.agreement.propose(slot, council.batch(*requests))
        council.pump()
        council.settle()
    assert [len(council.done[3][slot]) for slot in (1, 2, 3, 4)] == [1, 500, REMEMBERED - 426, 0]


def test_a_checkpoint_with_a_proof_of_2f_plus_1_becomes_stable_and_moves_the_watermarks() -> None:
    """Section 4.3."""
    council = Council(puppets=(3, 4))
    lies = [signed(Checkpoint(4, b"state 4", 3), council.keys[3]) for _ in range(3)]
    for lie in lies:
        council.say(3, 1, lie)
    for node in (1, 2):
        assert council.cores[node].audit().durable == 0
    whole = Council()
    for number in range(5):
        whole.ask(1, b"%d" % number)
        whole.settle()
    for core in whole.cores.values():
        assert core.audit().durable == 4
        assert not core._era.slots.is_within(4)
        assert core._era.slots.is_within(12)
        assert not core._era.slots.is_within(13)


def test_a_backup_that_waits_for_a_request_for_too_long_starts_a_view_change() -> None:
    """Section 4.4, as soon as a quorum would; "it stops the timer when it is no longer waiting"."""
    council = Council()
    council.ask(2, b"x")
    council.settle()
    council.pass_time(5000)
    assert not council.heard(2, ViewChange)
    council.lose()
    council.ask(2, b"y")
    council.lose()
    council.pass_time(900)
    assert not council.heard(2, ViewChange)
    council.pass_time(200)
    assert {status.wanted for status in council.heard(2, Status)} == {0, 1}
    assert not council.heard(2, ViewChange), "not alone: it would have no vote if the others went on"
    council.settle(lambda *said: isinstance(said[2], Status))
    assert not council.heard(2, ViewChange)
    council.say(3, 2, Status(0, True, 1, 1, 1))
    council.say(4, 2, Status(0, True, 1, 1, 1))
    assert {change.view for change in council.heard(2, ViewChange)} == {1}


def test_a_gap_is_filled_with_the_null_request_whose_execution_is_a_no_op() -> None:
    """Section 4.4: slot 1 got lost, slot 2 prepared."""
    council = Council(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    for node in (2, 3, 4):
        council.say(1, node, PrePrepare(0, 2, digest_of(batch), batch))
    council.settle()
    for _ in range(30):
        council.pass_time(100)
        council.settle()
    assert [council.done[node] for node in (2, 3, 4)] == [{1: (), 2: (b"x",)}] * 3


def test_a_new_view_needs_view_changes_of_2f_plus_1_and_the_right_o() -> None:
    """Section 4.4: a backup "verifies the correctness of O by performing a computation similar"."""
    council = Council(puppets=(2, 3, 4))
    batch = digest_of(b"x")
    claim = Claim(1, 0, batch)
    heard = tuple(council.view_change(node, 1, claim) for node in (2, 3, 4))

    def tell(*changes: ViewChange, chosen: tuple[bytes, ...] = (batch,), by: int = 2) -> int:
        council.say(by, 1, signed(NewView(1, changes, chosen), council.keys[by]))
        view: int = council.cores[1].audit().term
        return view

    assert tell(*heard[:2]) == 0
    assert tell(heard[0], heard[0], heard[1]) == 0, "one of them twice"
    assert tell(*heard, chosen=()) == 0
    assert tell(*heard, chosen=(NULL,)) == 0
    assert tell(*heard, by=3) == 0, "not his view"
    later = signed(NewView(5, heard, (batch,)), council.keys[2])
    council.say(2, 1, later)
    assert council.cores[1].audit().term == 0, "they said that of another view"
    forged = msgspec.structs.replace(heard[2], stable=4)
    assert tell(*heard[:2], forged) == 0
    assert tell(*heard) == 1


def test_a_new_view_holds_no_word_that_its_member_did_not_say_or_could_not() -> None:
    """Though it was computed rightly from them."""
    council = Council(puppets=(2, 3, 4))
    batch = digest_of(b"x")
    claim, late = Claim(1, 0, batch), Claim(1, 1, batch)
    heard = tuple(council.view_change(node, 1, claim) for node in (2, 3))
    forged = signed(ViewChange(1, 4, 0, (), (claim,), (claim,)), council.keys[2])
    unsound = council.view_change(4, 1, late)
    unproven = signed(ViewChange(1, 4, 0, (Checkpoint(0, b"", 4),), (claim,), (claim,)), council.keys[4])
    stranger = signed(ViewChange(1, 99, 0, (), (claim,), (claim,)), council.keys[99])
    for wrong in (forged, unsound, unproven, stranger):
        council.say(4, 1, wrong)
        council.say(2, 1, signed(NewView(1, (*heard, wrong), (batch,)), council.keys[2]))
        assert council.cores[1].audit().term == 0, wrong
    council.say(
        2, 1, signed(NewView(1, (*heard, council.view_change(4, 1, claim)), (batch,)), council.keys[2])
    )
    assert council.cores[1].audit().term == 1


def test_who_missed_a_checkpoint_is_told_its_proof() -> None:
    council = Council()
    for number in range(5):
        council.ask(1, b"%d" % number)
        council.settle()
    for stable, is_told in ((4, False), (0, True)):
        council.lose()
        council.say(4, 1, Status(0, True, stable, 5))
        proofs = [proof for proof in council.heard(1, Proof) if len(proof.checkpoints) >= 3]
        assert [{one.slot for one in proof.checkpoints} for proof in proofs] == [{4}] * is_told


def test_who_missed_the_checkpoint_of_a_member_is_told_it_again() -> None:
    council = Council()
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.settle(lambda *said: not isinstance(said[2], Checkpoint))
    council.lose()
    council.say(4, 1, Status(0, True, 0, 4))
    assert {(one.slot, one.member) for proof in council.heard(1, Proof) for one in proof.checkpoints} == {
        (4, 1)
    }


def test_a_member_keeps_its_votes_until_a_quorum_has_the_state_behind_them() -> None:
    """That it has it itself is not enough: in a view-change the others count on what it said."""
    council = Council()
    for number in range(4):
        council.ask(1, b"%d" % number)
        council.settle(lambda *said: not isinstance(said[2], Checkpoint))
    assert (council.cores[2]._era.keeping.kept, council.disposable) == (4, {})
    council.settle()
    assert council.disposable == dict.fromkeys(council.members.voters, 4)


def test_a_primary_forgets_what_was_carried_out() -> None:
    council = Council()
    for number in range(6):
        council.ask(2, b"%d" % number)
        council.settle()
    assert len(council.done[1]) == 6
    assert not council.cores[1]._era._primary.assigned


def test_only_batches_that_are_missed_are_taken() -> None:
    """Else a liar could fill the memory."""
    council = Council(puppets=(2, 3, 4))
    wanted = council.batch(council.request(b"x"))
    for node in (2, 3, 4):
        council.say(node, 1, Commit(0, 1, digest_of(wanted)))
    batches = council.cores[1]._era.slots.at(1).batches
    for batch, is_taken in ((b"anything", False), (wanted, True)):
        council.say(2, 1, GotBatch(1, batch))
        assert (digest_of(batch) in batches) == is_taken


def test_a_new_view_takes_no_checkpoint_back() -> None:
    council = Council(puppets=(2, 3, 4))
    for node in (2, 3, 4):
        council.say(node, 1, signed(Checkpoint(4, b"state", node), council.keys[node]))
    council.cores[1].snapshot_received(2, Snapshot(4, 0, council.members), 0, 0)
    council.laws._reached = dict.fromkeys((2, 3, 4), 4)
    council.pump()
    assert council.cores[1].audit().durable == 4
    heard = tuple(council.view_change(node, 1) for node in (2, 3, 4))  # who have none
    council.say(2, 1, signed(NewView(1, heard, ()), council.keys[2]))
    told = council.cores[1].audit()
    assert (told.term, told.durable, told.last) == (1, 4, 4)


def test_nobody_goes_back_to_an_earlier_view() -> None:
    """Who repeats how one began, with all signatures, would have votes given twice."""
    council = Council(puppets=(2, 3, 4))
    for view, by in ((2, 3), (1, 2), (2, 3)):
        heard = tuple(council.view_change(node, view) for node in (2, 3, 4))
        council.say(by, 1, signed(NewView(view, heard, ()), council.keys[by]))
        assert council.cores[1].audit().term == 2


def test_f_plus_1_view_changes_for_later_views_are_joined_and_fewer_change_nothing() -> None:
    """Section 4.5.2: "it sends a view-change message for the smallest view in the set"."""
    council = Council(puppets=(3, 4))
    council.say(3, 1, council.view_change(3, 7))
    council.say(3, 1, council.view_change(3, 8))
    assert council.cores[1].audit().term == 0
    council.say(4, 1, council.view_change(4, 5))
    assert {change.view for change in council.heard(1, ViewChange)} == {5}


def test_each_view_that_fails_gets_twice_the_time() -> None:
    """Section 4.5.2."""
    council = Council(puppets=(2, 3))
    council.ask(4, b"x")
    lasted = []
    for view in range(1, 4):  # the next one is his own
        began_ns = council.now_ns
        for _ in range(200):
            council.pass_time(100)
            council.lose()
            if council.cores[4]._era.view_change_votes.of(4) == view:
                break
        lasted.append((council.now_ns - began_ns) // 1_000_000)
        for node in (2, 3):
            council.say(node, 4, council.view_change(node, view))
        assert council.cores[4].audit().term == view
    assert [round(later / before) for before, later in itertools.pairwise(lasted)] == [2, 2]


def test_the_value_that_the_primary_selects_is_close_enough_to_the_local_clock() -> None:
    """Section 4.6."""
    council = Council(puppets=(1,))
    batch = council.batch(council.request(b"x"))
    council.wall_ms[2] = council.settings.skew_ms + 1
    council.wall_ms[3] = council.settings.skew_ms
    for node in (2, 3):
        council.say(1, node, PrePrepare(0, 1, digest_of(batch), batch))
    assert not prepares(council, 2)
    assert prepares(council, 3)


@pytest.mark.long
def test_a_client_or_primary_cannot_fill_the_memory_of_others() -> None:
    council = Council(puppets=(1,))
    requests = council.cores[2]._requests
    for number in range(30):
        council.say(1, 2, council.request(b"x" * (1 << 20), timestamp=number + 1))
    assert 0 < len(requests.pending) <= council.settings.client_bytes >> 20
    council.say(1, 2, council.request(b"x" * (5 << 20), timestamp=99))
    assert (CLIENT, 99) not in requests.pending
    large = council.batch(council.request(b"x" * (6 << 20)))
    council.say(1, 3, PrePrepare(0, 1, digest_of(large), large))
    assert not prepares(council, 3)


@pytest.mark.long
def test_an_honest_primary_proposes_no_more_than_others_take() -> None:
    council = Council()
    for size in (1 << 20, 4 << 20):
        for client in (2, 3):
            council.ask(client, b"x" * (size - 200))
    council.settle()
    assert sum(len(commands) for commands in council.done[4].values()) == 4
    assert council.cores[4].audit().term == 0


def test_a_group_that_begins_with_a_snapshot_needs_no_proof_of_it() -> None:
    """All have the same one; a view change, a restart and the next checkpoint go on from there."""
    council = Council()
    for node in council.members.voters:
        council.logs[node].clear()
        council.snapshots[node] = Snapshot(47, 0, council.members)
        council.laws._reached[node] = 47
    for node in council.members.voters:
        council.start(node)
    council.lose()
    council.ask(2, b"x")
    council.settle()
    assert council.done[3] == {48: (b"x",)}
    for node in (2, 3, 4):
        council.cores[node]._era.want_view(1)
    council.pump()
    council.settle()
    council.start(3)
    council.ask(3, b"y")
    for _ in range(20):
        council.settle()
        council.pass_time(100)
    assert [council.done[node][49] for node in council.members.voters] == [(b"y",)] * 4
    assert {core.audit().durable for core in council.cores.values()} == {48}


def test_the_state_of_f_plus_1_members_is_taken_and_then_counts() -> None:
    """Section 4.4: who is behind may be needed for the next stable checkpoint, so it cannot wait for that."""
    council = Council(puppets=(1, 2, 3))
    state = Snapshot(4, 0, council.members)
    for node, known in ((2, False), (3, True)):
        council.say(node, 4, signed(Checkpoint(4, b"state", node), council.keys[node]))
        assert council.cores[4].is_vouched(4, b"state") == known
    assert not council.cores[4].is_vouched(4, b"lie")
    council.cores[4].snapshot_received(2, state, 0, 0)
    council.laws._reached = dict.fromkeys((1, 2, 3), 4)
    council.pump()
    assert {(one.slot, one.digest) for one in council.heard(4, Checkpoint)} == {(4, b"state")}
    assert council.cores[4].audit().durable == 4
