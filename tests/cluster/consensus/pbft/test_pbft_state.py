"""PBFT bookkeeping: checkpoints, clients and view-change votes."""

from __future__ import annotations

import random
from typing import Any

import pytest

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft import clients as clients_module
from gateway.cluster.consensus.pbft import replies as replies_module
from gateway.cluster.consensus.pbft.checkpoints import CHECKPOINTS_KEPT, Checkpoints
from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import Batch, Checkpoint, Proof, Request
from gateway.cluster.consensus.pbft.replies import Replies
from gateway.cluster.consensus.pbft.requests import Requests
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.pbft.view_change_timer import ValueAge, ViewChangeTimer
from gateway.cluster.consensus.pbft.view_change_votes import ViewChangeVotes
from gateway.cluster.consensus.strategy import Replied
from tests.cluster.consensus.pbft.pbft_group import PbftGroup
from tests.simulation.liars import ToyKeys

MEMBERS = (1, 2, 3, 4)


def signed_checkpoint(member: int, slot: int = 8, digest: bytes = b"d") -> Checkpoint:
    return sign_message(Checkpoint(slot, digest, member), ToyKeys(member, {}))


def checkpoints_with(*checkpoints: Checkpoint) -> Checkpoints:
    tracker = Checkpoints(MEMBERS, 3, ToyKeys(1, {}), origin=0)
    for checkpoint in checkpoints:
        assert tracker.add(checkpoint)
    return tracker


def test_proof_requires_a_quorum_of_signatures_on_the_same_state() -> None:
    good = (signed_checkpoint(2), signed_checkpoint(3), signed_checkpoint(4))
    assert checkpoints_with().is_proof(8, good)
    assert checkpoints_with(signed_checkpoint(2)).is_proof(8, good)
    assert checkpoints_with().is_proof(8, (signed_checkpoint(1), *good))
    for invalid in (
        (),
        good[:2],
        (signed_checkpoint(2), signed_checkpoint(3), signed_checkpoint(3)),
        (signed_checkpoint(2), signed_checkpoint(3), signed_checkpoint(5)),
        (signed_checkpoint(2), signed_checkpoint(3), signed_checkpoint(4, digest=b"other")),
        (signed_checkpoint(2), signed_checkpoint(3), signed_checkpoint(4, slot=12)),
        (signed_checkpoint(2), signed_checkpoint(3), Checkpoint(8, b"d", 4, signed_checkpoint(2).signature)),
        (signed_checkpoint(2), signed_checkpoint(3), Checkpoint(8, b"d", 4)),
    ):
        assert not checkpoints_with().is_proof(8, invalid), invalid
        assert not checkpoints_with().add_proof(invalid)
    assert not checkpoints_with().is_proof(12, good)
    assert checkpoints_with().is_proof(0, ())
    assert not checkpoints_with().is_proof(
        0, (signed_checkpoint(2, 0), signed_checkpoint(3, 0), signed_checkpoint(4, 0))
    )


def test_state_is_vouched_for_by_f_plus_1_and_proven_by_a_quorum() -> None:
    tracker = checkpoints_with(signed_checkpoint(2), signed_checkpoint(3, digest=b"lie"))
    assert (tracker.attested_digest(8), tracker.proof(8), tracker.reachable()) == (None, (), 0)
    assert not tracker.add(signed_checkpoint(3)), "the member already sent another digest for that slot"
    assert not tracker.add(Checkpoint(8, b"d", 4, b"forged"))
    assert not tracker.add(signed_checkpoint(5))
    tracker.add(signed_checkpoint(4))
    assert (tracker.attested_digest(8), tracker.proof(8), tracker.reachable(), tracker.newest()) == (
        b"d",
        (),
        8,
        0,
    )
    tracker.add(signed_checkpoint(1))
    assert {checkpoint.member for checkpoint in tracker.proof(8)} == {1, 2, 4}
    assert tracker.newest() == 8
    full_proof = tuple(signed_checkpoint(member, 12) for member in (1, 2, 4))
    assert tracker.add_proof(full_proof)
    assert not tracker.add_proof(full_proof), "the proof is already known"
    assert (tracker.newest(), tracker.reachable(), tracker.attested_digest(12)) == (12, 12, b"d")


def test_only_the_newest_checkpoints_of_each_member_are_kept() -> None:
    slots = range(10, 10 + 2 * CHECKPOINTS_KEPT)
    tracker = checkpoints_with(*(signed_checkpoint(2, slot) for slot in slots))
    assert [checkpoint.slot for checkpoint in tracker.for_member(2, 0)] == list(slots[CHECKPOINTS_KEPT:])
    assert [checkpoint.slot for checkpoint in tracker.for_member(2, slots[-2])] == [slots[-1]]
    assert not tracker.add(signed_checkpoint(2, 1))
    assert tracker.for_member(9, 0) == ()
    for slot in slots:
        assert tracker.add_proof(tuple(signed_checkpoint(member, slot) for member in (1, 3, 4)))
    assert tracker.proof(slots[0]) == ()
    assert len(tracker.proof(slots[CHECKPOINTS_KEPT])) == 3


@pytest.mark.parametrize("seed", range(6))
def test_request_is_executed_once_in_any_order(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clients_module, "TIMESTAMPS_KEPT", 8)
    chance = random.Random(seed)
    clients, done, time_ms = Clients(), set(), 0
    for step in range(400):
        name = (chance.randrange(2), max(1, step // 4 - chance.randrange(12)))
        names = [name, name]  # a primary may propose it twice
        batch = Batch(chance.randrange(1000), tuple(Request(*name, (b"x",)) for name in names))
        before = {name: clients.is_done(*name) for name in names}
        counts = clients.execute(batch)
        time_ms = max(time_ms, batch.time_ms)
        assert counts.time_ms == time_ms
        first = [(request.client, request.timestamp) for request in counts.requests]
        assert first == [name for name in dict.fromkeys(names) if not before[name]]
        assert not done.intersection(first)
        done.update(first)
        assert all(clients.is_done(*name) for name in done)
        assert all(len(client.above) <= 8 for client in clients._table.clients.values())
        newest = {client: sorted(at for owner, at in done if owner == client)[-8:] for client in range(2)}
        assert not any(clients.is_done(client, at[-1] + 1) for client, at in newest.items() if at)
        if step % 50 == 0:
            data = clients.encode()
            clients = Clients(data)
            assert clients.encode() == data


def test_newest_reply_to_a_client_is_cached() -> None:
    clients = Clients()
    assert clients.cached_reply(7, 3) is None
    clients.cache_reply(7, 3, b"three")
    clients.cache_reply(7, 2, b"two, which was late")
    assert [clients.cached_reply(7, at) for at in (2, 3, 4)] == [None, b"three", None]


def test_view_change_requires_enough_votes() -> None:
    view_change_votes = ViewChangeVotes(3, 1)
    for member, view in ((1, 5), (2, 3), (2, 1)):
        view_change_votes.record(member, view)
    assert (
        view_change_votes.attested_view(),
        view_change_votes.quorum_view(),
        view_change_votes.last_vote(2),
        view_change_votes.last_vote(3),
    ) == (3, 0, 3, 0)
    view_change_votes.record(4, 4)
    assert (view_change_votes.attested_view(), view_change_votes.quorum_view()) == (4, 3)


def test_timeout_doubles_on_failure_and_halves_on_success() -> None:
    timer = ViewChangeTimer(100)
    waits = []
    for _ in range(8):
        timer.watch("a request", 0)
        timer.watch("a request", 50)  # the timer is not restarted
        waits.append(timer.due_ns)
        timer.back_off()
        assert timer.due_ns is None
    assert waits == [100, 200, 400, 800, 1600, 3200, 6400, 6400]
    timer.watch("one", 0)
    timer.watch("the next", 0)
    assert timer.due_ns == 3200
    timer.watch(None, 0)
    assert timer.due_ns is None
    timer.watch("another", 10)
    assert timer.due_ns == 1610


def test_duration_is_measured_from_the_first_observation() -> None:
    since = ValueAge(0)
    assert not since.has_lasted(0, 100), "nothing never does"
    since.update("view 1", 10)
    since.update("view 1", 50)
    assert [since.has_lasted(100, at) for at in (109, 110)] == [False, True]
    since.update("view 2", 120)
    assert not since.has_lasted(100, 200)


def test_client_gets_each_expected_reply_and_again_on_retry(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    agenda, clients = Agenda[Any](), Clients()
    replies = Replies(2, agenda, ToyKeys(2, {}))

    def take_replies() -> list[tuple[int, int, int, bytes]]:
        sent = [event.reply for event in agenda.events if isinstance(event, Replied)]
        agenda.events.clear()
        return [(reply.view, reply.client, reply.timestamp, reply.result) for reply in sent]

    replies.send_reply(7, 1, b"one", 0)
    assert not take_replies(), "he asked elsewhere"
    replies.expect(Request(7, 2, (b"x",)), clients, 0)
    assert not take_replies()
    for _ in range(2):
        replies.send_reply(7, 2, b"two", 3)
    assert take_replies() == [(3, 7, 2, b"two")]
    clients.cache_reply(7, 2, b"two")
    replies.expect(Request(7, 2, (b"x",)), clients, 4)
    assert take_replies() == [(4, 7, 2, b"two")]
    monkeypatch.setattr(replies_module, "EXPECTED_MAX", 2)
    for timestamp in (3, 4, 5):
        replies.expect(Request(7, timestamp, (b"x",)), clients, 4)
    for timestamp in (3, 4, 5):
        replies.send_reply(7, timestamp, b"x", 4)
    assert [reply[2] for reply in take_replies()] == [4, 5], "the oldest request gets no reply"


def test_snapshot_completes_only_the_requests_that_it_covers() -> None:
    """Otherwise reads that wait for a later request would return stale data."""
    requests = Requests(1, 0, Settings(), ToyKeys(1, {}))
    created = []
    for read in (5, 6):
        assert requests.read(read) == ""
        created.append(requests.next_request(0))
    clients = Clients()
    clients.execute(Batch(0, (created[0],)))
    assert requests.remove_executed(clients) == (5,)
    assert list(requests.pending.values()) == created[1:]
    assert requests.mark_executed(1, created[1].timestamp) == (6,)


def test_late_request_is_executed() -> None:
    """Later requests arrived first; only very old timestamps count as executed."""
    clients = Clients()
    for timestamp in (5, 3, 4, 3):
        counts = clients.execute(Batch(0, (Request(7, timestamp, (b"x",)),))).requests
        assert len(counts) == (timestamp != 3 or not clients.is_done(7, 4)), timestamp


def test_request_of_another_member_does_not_complete_a_local_read() -> None:
    """This holds even if the timestamps are equal."""
    requests = Requests(1, 0, Settings(), ToyKeys(1, {}))
    requests.read(5)
    created = requests.next_request(0)
    assert created is not None
    assert created.commands == (b"",), "none at all would ask for a checkpoint"
    assert requests.mark_executed(2, created.timestamp) == ()
    assert requests.mark_executed(1, created.timestamp) == (5,)


def test_checkpoint_is_requested_even_with_pending_commands() -> None:
    requests = Requests(1, 0, Settings(), ToyKeys(1, {}))
    requests.want_checkpoint()
    requests.propose(b"x")
    created = [requests.next_request(0) for _ in range(3)]
    assert [request and request.commands for request in created] == [(b"x",), (), None]


def test_pending_reads_and_commands_are_limited() -> None:
    requests = Requests(1, 0, Settings(waiting_max=2), ToyKeys(1, {}))
    assert [requests.read(number) for number in range(3)] == ["", "", "2 reads are already pending"]
    assert [requests.propose(b"x") for _ in range(3)] == ["", "", "2 commands are already pending"]


def test_requests_of_a_removed_member_are_never_executed() -> None:
    clients = Clients()
    clients.roll.gone.append(3)
    requests = tuple(Request(client, 1, (b"x",)) for client in (2, 3))
    assert clients.execute(Batch(0, requests)).requests == requests[:1]


def test_proof_is_accepted_despite_earlier_conflicting_checkpoint() -> None:
    council = PbftGroup(puppets=(2, 3, 4))
    for is_liar_known in (True, False):
        slot = 4 if is_liar_known else 8
        for digest in (b"lie", b"d") if is_liar_known else (b"d",):
            council.inject(2, 1, signed_checkpoint(2, slot, digest))
        council.inject(3, 1, Proof(tuple(signed_checkpoint(member, slot) for member in (2, 3, 4))))
        assert council.cores[1]._era.checkpoints.newest() == slot
