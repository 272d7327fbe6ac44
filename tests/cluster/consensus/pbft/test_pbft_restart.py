"""A restarted PBFT member remembers what it sent. Its log is replayed after every step of random runs."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest

from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.messages import Claim, NewView, digest_of
from gateway.cluster.consensus.pbft.pbft import Pbft
from gateway.cluster.consensus.pbft.saved import Saved, prepared_record
from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, NodeId, Record
from gateway.core.errors import InvariantError
from tests.cluster.consensus.pbft.pbft_group import PbftGroup
from tests.support.seeds import seeds


def replay_log(council: PbftGroup, node: NodeId) -> Saved:
    saved = Saved(council.members, window=council.settings.window)
    for record in council.logs[node]:
        saved.add(record)
    if node in council.snapshots:
        saved.apply_snapshot(council.snapshots[node])
    return saved


def check(council: PbftGroup, node: NodeId) -> None:
    """Check that the votes, views and batches on disk match those in memory."""
    saved, era = replay_log(council, node), council.cores[node]._era
    promise = saved.promise
    assert promise is not None
    assert (saved.view, promise.is_active) == (era.views.view, era.views.is_active)
    if era.views.new_view is not None:
        assert saved.new_view == era.views.new_view
        assert era.views.new_view.view == era.views.view
    assert promise.wanted == era.view_change_votes.last_vote(node)
    assert promise.reserved == council.cores[node]._requests.reserved
    assert (promise.stable, promise.proof) == (era.slots.stable, era.stable_checkpoints.proof)
    assert saved.slots.stable == era.slots.stable >= era.origin
    assert saved.slots.prepared_set() == era.slots.prepared_set()
    assert set(saved.slots.seen()) == set(era.slots.seen())
    for slot in era.slots.above(era.slots.stable):
        for digest in slot.seen:
            assert saved.slots.at(slot.number).batches[digest] == slot.batches[digest]


def compact_log(council: PbftGroup, node: NodeId) -> None:
    """Delete all old segments if a snapshot covers every slot in them."""
    core: Any = council.cores[node]
    needed = [
        record
        for record in council.logs[node]
        if record.kind <= ENTRY_KIND_MAX and record.index > core.audit().durable
    ]
    if not needed:
        council.logs[node] = list(core.carry())


@seeds(2, of=8)
def test_votes_and_views_survive_a_restart(seed: int) -> None:
    chance = random.Random(seed)
    council = PbftGroup()
    forgotten = views = 0
    for step in range(70):
        draw, node = chance.random(), chance.choice(council.members.voters)
        if step in {20, 40}:
            for era in (council.cores[member]._era for member in (1, 2, 3)):
                if era.views.view < step // 20:
                    era.start_view_change(step // 20)
            council.pump()
        if step == 50:  # the next era
            council.join(5)
            council.request_membership((1, 2, 3, 4, 5), 1, 2, 3)
        if draw < 0.25:
            council.ask(node, b"%d" % step)
        elif draw < 0.6:
            council.deliver_all()
        elif draw < 0.8:
            council.deliver(lambda *_: chance.random() < 0.6)
        elif draw < 0.85:
            council.drop_messages()
        elif draw < 0.95:
            council.pass_time(chance.choice((100, 1000)))
        else:
            council.start(node)
        for member in council.members.voters:
            check(council, member)
            length = len(council.logs[member])
            compact_log(council, member)
            forgotten += len(council.logs[member]) < length
            check(council, member)
            views = max(views, council.cores[member].audit().term)
    assert forgotten
    assert views


def test_slots_after_the_end_of_an_era_stay_void_after_a_restart() -> None:
    """They were never committed, and the next era has decided something else in them."""
    council = PbftGroup()
    saved = Saved(council.members, window=8)
    saved.add(Record(Kind.BATCH, 5, 0, b"batch"))
    saved.add(prepared_record(Claim(5, 0, digest_of(b"batch"))))
    assert (len(saved.slots.seen()), len(saved.slots.prepared_set())) == (1, 1)
    clients = Clients()
    clients.roll.era, clients.roll.origin = 1, 4
    next_era = Saved(council.members, window=8)
    next_era.start_era(4, clients, reserved=0, ended=())
    assert next_era.promise is not None
    saved.add(Record(Kind.STATE, 0, next_era.view, msgspec.msgpack.encode(next_era.promise)))
    assert (saved.slots.seen(), saved.slots.prepared_set()) == ((), ())


def test_new_view_of_the_previous_era_is_ignored_after_a_restart() -> None:
    council, clients = PbftGroup(), Clients()
    clients.roll.era, clients.roll.origin = 1, 4
    saved = Saved(council.members, window=8)
    saved.start_era(4, clients, reserved=0, ended=())
    view_changes = tuple(council.view_change(node, 1) for node in (2, 3, 4))
    saved.new_view = NewView(1, view_changes, (b"digest",) * 5)
    core = Pbft(1, saved, council.settings, council.keys[1], wall_ms=lambda: 0, now_ns=0)
    assert core._era.slots.get(5) is None
    assert [record.kind for record in core.carry()] == [Kind.STATE]


def test_log_of_another_algorithm_is_rejected() -> None:
    council = PbftGroup()
    for kind in (Kind.COMMAND, Kind.TRUNCATE, Kind.BASE):
        with pytest.raises(InvariantError, match=f"unexpected record of kind {kind:d} in slot 1"):
            replay_log(council, 1).add(Record(kind, 1, 0))
