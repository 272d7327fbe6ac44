"""What PBFT members know of each other's states, of clients and of who wants another view."""

from __future__ import annotations

import random
from typing import Any

import pytest

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft import clients as clients_module
from gateway.cluster.consensus.pbft import replies as replies_module
from gateway.cluster.consensus.pbft.checkpoints import KEPT, Checkpoints
from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.keys import signed
from gateway.cluster.consensus.pbft.messages import Batch, Checkpoint, Proof, Request
from gateway.cluster.consensus.pbft.replies import Replies
from gateway.cluster.consensus.pbft.requests import Requests
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.pbft.view_change_timer import Since, ViewChangeTimer
from gateway.cluster.consensus.pbft.view_change_votes import ViewChangeVotes
from gateway.cluster.consensus.strategy import Replied
from tests.cluster.consensus.council import Council
from tests.simulation.liars import ToyKeys

MEMBERS = (1, 2, 3, 4)


def said(member: int, slot: int = 8, digest: bytes = b"d") -> Checkpoint:
    return signed(Checkpoint(slot, digest, member), ToyKeys(member, {}))


def known(*checkpoints: Checkpoint) -> Checkpoints:
    found = Checkpoints(MEMBERS, 3, ToyKeys(1, {}), origin=0)
    for checkpoint in checkpoints:
        assert found.add(checkpoint)
    return found


def test_a_proof_is_of_one_state_by_a_quorum_of_members_who_signed_it() -> None:
    good = (said(2), said(3), said(4))
    assert known().is_proof(8, good)
    assert known(said(2)).is_proof(8, good)
    assert known().is_proof(8, (said(1), *good))
    for wrong in (
        (),
        good[:2],
        (said(2), said(3), said(3)),
        (said(2), said(3), said(5)),
        (said(2), said(3), said(4, digest=b"other")),
        (said(2), said(3), said(4, slot=12)),
        (said(2), said(3), Checkpoint(8, b"d", 4, said(2).signature)),
        (said(2), said(3), Checkpoint(8, b"d", 4)),
    ):
        assert not known().is_proof(8, wrong), wrong
        assert not known().learn(wrong)
    assert not known().is_proof(12, good)
    assert known().is_proof(0, ())
    assert not known().is_proof(0, (said(2, 0), said(3, 0), said(4, 0)))


def test_a_state_is_vouched_for_by_one_more_than_may_lie_and_proven_by_a_quorum() -> None:
    found = known(said(2), said(3, digest=b"lie"))
    assert (found.vouched(8), found.proof(8), found.reachable()) == (None, (), 0)
    assert not found.add(said(3)), "he said something else of that slot"
    assert not found.add(Checkpoint(8, b"d", 4, b"forged"))
    assert not found.add(said(5))
    found.add(said(4))
    assert (found.vouched(8), found.proof(8), found.reachable(), found.newest()) == (b"d", (), 8, 0)
    found.add(said(1))
    assert {one.member for one in found.proof(8)} == {1, 2, 4}
    assert found.newest() == 8
    whole = tuple(said(member, 12) for member in (1, 2, 4))
    assert found.learn(whole)
    assert not found.learn(whole), "it is known"
    assert (found.newest(), found.reachable(), found.vouched(12)) == (12, 12, b"d")


def test_the_newest_few_checkpoints_of_each_member_are_kept() -> None:
    slots = range(10, 10 + 2 * KEPT)
    found = known(*(said(2, slot) for slot in slots))
    assert [one.slot for one in found.of(2, 0)] == list(slots[KEPT:])
    assert [one.slot for one in found.of(2, slots[-2])] == [slots[-1]]
    assert not found.add(said(2, 1))
    assert found.of(9, 0) == ()
    for slot in slots:
        assert found.learn(tuple(said(member, slot) for member in (1, 3, 4)))
    assert found.proof(slots[0]) == ()
    assert len(found.proof(slots[KEPT])) == 3


@pytest.mark.parametrize("seed", range(6))
def test_a_request_is_carried_out_once_in_whatever_order(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(clients_module, "REMEMBERED", 8)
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
        first = [(one.client, one.timestamp) for one in counts.requests]
        assert first == [name for name in dict.fromkeys(names) if not before[name]]
        assert not done.intersection(first)
        done.update(first)
        assert all(clients.is_done(*name) for name in done)
        assert all(len(client.above) <= 8 for client in clients._book.clients.values())
        newest = {client: sorted(at for who, at in done if who == client)[-8:] for client in range(2)}
        assert not any(clients.is_done(client, at[-1] + 1) for client, at in newest.items() if at)
        if step % 50 == 0:
            data = clients.encode()
            clients = Clients(data)
            assert clients.encode() == data


def test_the_newest_answer_of_a_client_is_given_again() -> None:
    clients = Clients()
    assert clients.answer_to(7, 3) is None
    clients.answer(7, 3, b"three")
    clients.answer(7, 2, b"two, which was late")
    assert [clients.answer_to(7, at) for at in (2, 3, 4)] == [None, b"three", None]


def test_a_view_is_left_once_enough_want_it() -> None:
    view_change_votes = ViewChangeVotes(3, 1)
    for member, view in ((1, 5), (2, 3), (2, 1)):
        view_change_votes.hear(member, view)
    assert (
        view_change_votes.vouched(),
        view_change_votes.agreed(),
        view_change_votes.of(2),
        view_change_votes.of(3),
    ) == (3, 0, 3, 0)
    view_change_votes.hear(4, 4)
    assert (view_change_votes.vouched(), view_change_votes.agreed()) == (4, 3)


def test_patience_doubles_with_each_failure_and_halves_with_each_success() -> None:
    patience = ViewChangeTimer(100)
    waits = []
    for _ in range(8):
        patience.watch("a request", 0)
        patience.watch("a request", 50)  # it waits on
        waits.append(patience.due_ns)
        patience.fail()
        assert patience.due_ns is None
    assert waits == [100, 200, 400, 800, 1600, 3200, 6400, 6400]
    patience.watch("one", 0)
    patience.watch("the next", 0)
    assert patience.due_ns == 3200
    patience.watch(None, 0)
    assert patience.due_ns is None
    patience.watch("another", 10)
    assert patience.due_ns == 1610


def test_how_long_something_lasts_is_counted_from_its_beginning() -> None:
    since = Since(0)
    assert not since.has_lasted(0, 100), "nothing never does"
    since.note("view 1", 10)
    since.note("view 1", 50)
    assert [since.has_lasted(100, at) for at in (109, 110)] == [False, True]
    since.note("view 2", 120)
    assert not since.has_lasted(100, 200)


def test_a_client_hears_each_answer_that_it_asks_for_and_hears_it_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    agenda, clients = Agenda[Any](), Clients()
    replies = Replies(2, agenda, ToyKeys(2, {}))

    def told() -> list[tuple[int, int, int, bytes]]:
        found = [event.reply for event in agenda.events if isinstance(event, Replied)]
        agenda.events.clear()
        return [(one.view, one.client, one.timestamp, one.result) for one in found]

    replies.answer(7, 1, b"one", 0)
    assert not told(), "he asked elsewhere"
    replies.expect(Request(7, 2, (b"x",)), clients, 0)
    assert not told()
    for _ in range(2):
        replies.answer(7, 2, b"two", 3)
    assert told() == [(3, 7, 2, b"two")]
    clients.answer(7, 2, b"two")
    replies.expect(Request(7, 2, (b"x",)), clients, 4)
    assert told() == [(4, 7, 2, b"two")]
    monkeypatch.setattr(replies_module, "EXPECTED_MAX", 2)
    for timestamp in (3, 4, 5):
        replies.expect(Request(7, timestamp, (b"x",)), clients, 4)
    for timestamp in (3, 4, 5):
        replies.answer(7, timestamp, b"x", 4)
    assert [answer[2] for answer in told()] == [4, 5], "whoever asked longest ago hears nothing"


def test_a_snapshot_ends_only_the_requests_that_it_has() -> None:
    """Reads that wait for another one would show what was before it."""
    requests = Requests(1, 0, Settings(), ToyKeys(1, {}))
    made = []
    for read in (5, 6):
        assert requests.read(read) == ""
        made.append(requests.make(0))
    clients = Clients()
    clients.execute(Batch(0, (made[0],)))
    assert requests.skip(clients) == (5,)
    assert list(requests.pending.values()) == made[1:]
    assert requests.executed(1, made[1].timestamp) == (6,)


def test_a_request_that_comes_late_is_carried_out() -> None:
    """Some later ones were there before: only what is very old counts as done."""
    clients = Clients()
    for timestamp in (5, 3, 4, 3):
        counts = clients.execute(Batch(0, (Request(7, timestamp, (b"x",)),))).requests
        assert len(counts) == (timestamp != 3 or not clients.is_done(7, 4)), timestamp


def test_a_request_of_somebody_else_answers_no_read_of_ours() -> None:
    """Though its timestamp is the same."""
    requests = Requests(1, 0, Settings(), ToyKeys(1, {}))
    requests.read(5)
    made = requests.make(0)
    assert made is not None
    assert made.commands == (b"",), "none at all would ask for a checkpoint"
    assert requests.executed(2, made.timestamp) == ()
    assert requests.executed(1, made.timestamp) == (5,)


def test_a_checkpoint_is_asked_for_though_commands_wait() -> None:
    requests = Requests(1, 0, Settings(), ToyKeys(1, {}))
    requests.want_checkpoint()
    requests.propose(b"x")
    made = [requests.make(0) for _ in range(3)]
    assert [request and request.commands for request in made] == [(b"x",), (), None]


def test_only_so_much_waits() -> None:
    requests = Requests(1, 0, Settings(waiting_max=2), ToyKeys(1, {}))
    assert [requests.read(number) for number in range(3)] == ["", "", "2 reads wait already"]
    assert [requests.propose(b"x") for _ in range(3)] == ["", "", "2 commands wait already"]


def test_a_member_that_was_removed_has_nothing_carried_out_whoever_proposes_it() -> None:
    clients = Clients()
    clients.roll.gone.append(3)
    requests = tuple(Request(client, 1, (b"x",)) for client in (2, 3))
    assert clients.execute(Batch(0, requests)).requests == requests[:1]


def test_a_proof_counts_though_one_of_its_members_told_us_something_else_before() -> None:
    council = Council(puppets=(2, 3, 4))
    for is_liar_known in (True, False):
        slot = 4 if is_liar_known else 8
        for digest in (b"lie", b"d") if is_liar_known else (b"d",):
            council.say(2, 1, said(2, slot, digest))
        council.say(3, 1, Proof(tuple(said(member, slot) for member in (2, 3, 4))))
        assert council.cores[1]._era.checkpoints.newest() == slot
