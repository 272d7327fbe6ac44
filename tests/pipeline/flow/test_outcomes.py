"""Each record of an outbox gets exactly one outcome, whatever happens to its copy in the journal."""

from __future__ import annotations

import pytest

from gateway.core.health.accounting import DropReason, ReceiverKind
from gateway.pipeline.flow.outboxes.outbox import Replay
from gateway.pipeline.journal.losses import LossCause
from gateway.uplink.sparkplug.deferred import DeferredBatches
from gateway.uplink.sparkplug.unconfirmed import UnconfirmedDeliveries
from tests.pipeline.flow.outbox_rig import Setup, SpillSetup


@pytest.fixture
def setup():
    """An outbox with five live records."""
    setup = Setup(Replay())
    setup.outbox.online()
    for _ in range(5):
        setup.offer()
    return setup


def terms(setup):
    account = setup.outbox.counts.account(ReceiverKind.RULE, "", waiting=setup.outbox.waiting)
    assert account.unaccounted == 0
    return account.delivered, account.waiting, account.set_aside, account.dropped_by


def test_the_first_outcome_counts_and_the_worst_part_decides(setup):
    first, second, third, held = (setup.outbox.take() for _ in range(4))
    first.acknowledge()  # as an installed uplink of contract 1 does
    first.drop(DropReason.REJECTED)
    second.set_part_aside("rejected")
    second.delivered()
    third.drop_part(DropReason.UNENCODABLE)
    third.drop_part(DropReason.THINNED)
    third.delivered()
    setup.outbox.hold(held)
    assert terms(setup) == (1, 2, 1, {"unencodable": 1})


def test_an_evicted_record_in_flight_is_dropped_only_if_it_must_be_sent_again(setup):
    outbox = setup.outbox
    confirmed, unconfirmed = outbox.take(), outbox.take()
    outbox.offline()
    end = (confirmed.position[0], 5)
    setup.cursor.drop(end, LossCause.OVERFLOW)
    outbox.on_evicted(DropReason.BUFFER_FULL, 5, end)
    assert terms(setup) == (0, 2, 0, {"buffer_full": 3})
    confirmed.delivered()
    outbox.requeue(unconfirmed)
    assert setup.drain() == []
    assert terms(setup) == (1, 0, 0, {"buffer_full": 4})


def test_a_record_that_the_journal_does_not_return_is_dropped(setup, monkeypatch):
    setup.outbox.offline()
    with monkeypatch.context() as patch:
        patch.setattr(setup, "_store", lambda _batch, _stream: None)
        setup.offer()
    setup.offer()
    setup.drain()
    assert terms(setup) == (6, 0, 0, {"damaged": 1})


def test_a_deferred_record_is_set_aside_once_even_if_its_uplink_restarts(setup):
    before, after = (DeferredBatches(lambda _stream: setup.outbox.counts) for _ in range(2))
    before.add(entry := setup.outbox.take())
    assert terms(setup) == (0, 5, 0, {})
    before.on_saved(before.records())
    after.restore(before.records().items())
    assert terms(setup) == (0, 4, 1, {})
    after.release(entry.batch.layout.device)
    after.take(lambda _device: False).delivered()
    assert terms(setup) == (1, 4, 0, {})


def take_without_commit(setup):
    for _ in range(10):
        setup.thread.step()
        yield from iter(setup.outbox.take, None)


@pytest.mark.parametrize("rig", [Setup, SpillSetup])
def test_a_held_record_is_resent_with_its_values_before_it_is_on_disk(rig):
    setup, unconfirmed = rig(Replay()), UnconfirmedDeliveries(hold_ns=1)
    setup.outbox.online()
    for _ in range(3):  # one live record, then two backlogs
        setup.offer()
        setup.outbox.online()
        for entry in take_without_commit(setup):
            unconfirmed.add(entry, 0)
        setup.outbox.offline()
    for entry in unconfirmed.set_host(1):
        setup.outbox.requeue(entry)
    setup.outbox.online()
    assert [entry.batch.values[:1] for entry in take_without_commit(setup)] == [(1,), (2,), (3,)]
