"""After a disk failure the gateway continues without the disk: live values are sent, and nothing waits for a
commit.
"""

from __future__ import annotations

import contextlib
import errno

import pytest

from gateway.core.batch import Batch
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DropReason
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Replay
from tests.pipeline.flow.outbox_rig import Setup
from tests.pipeline.journal.support import LAYOUT


def take_all(setup: Setup) -> list[tuple[int, int]]:
    entries: list[DeliveryEntry] = []
    for _ in range(20):
        setup.thread.step()
        while (entry := setup.outbox.take()) is not None:
            entries.append(entry)
            entry.acknowledge()
    return [entry.position for entry in entries]


@pytest.mark.parametrize("live_first", [False, True])
def test_stored_and_live_records_are_sent_and_the_rest_is_counted_as_lost(*, live_first: bool) -> None:
    setup = Setup(Replay(live_first=live_first))
    stored = [setup.offer() for _ in range(3)]  # the uplink is offline
    assert setup.bench.journal.commit()
    unkept = setup.offer()  # waits for a commit that never comes
    setup.disk.sync_error = errno.EIO
    assert not setup.bench.journal.commit()
    setup.outbox.disk_failed()
    setup.outbox.online()
    before = take_all(setup)
    assert before == stored
    with contextlib.suppress(StorageError):
        setup.offer()  # the journal rejects it; the store passes it on live
    batch = setup.bench.seq + 1
    setup.bench.seq = batch
    live = (setup.bench.journal.epoch, batch)
    setup.outbox.offer(Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=live[0], seq=live[1]), "a")
    assert take_all(setup) == [live]
    assert unkept not in before
    assert setup.outbox.counts.dropped[DropReason.UNSTORED] == 1
    assert not setup.outbox.has_backlog


def test_records_for_an_offline_uplink_are_counted_as_lost() -> None:
    setup = Setup(Replay())
    setup.outbox.disk_failed()
    for number in (1, 2):
        setup.outbox.offer(
            Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=setup.bench.journal.epoch, seq=number),
            "a",
        )
    assert (setup.outbox.counts.dropped[DropReason.UNSTORED], setup.outbox.has_backlog) == (2, False)


@pytest.mark.parametrize("is_held", [False, True])
def test_unstored_alarms_are_sent_until_they_are_confirmed(*, is_held: bool) -> None:
    setup = Setup(Replay())
    outbox = setup.outbox
    outbox.has_alarms = True
    alarms = [setup.offer()]
    assert setup.bench.journal.commit()
    alarms.append(setup.offer())  # the failure prevents its commit
    setup.disk.sync_error = errno.EIO
    assert not setup.bench.journal.commit()
    outbox.disk_failed()
    epoch, seq = alarms[-1]
    outbox.offer(Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=epoch, seq=seq + 1), "a")
    alarms.append((epoch, seq + 1))
    for _connection in range(2):
        outbox.online()
        for _ in range(20):
            setup.thread.step()
            if (entry := outbox.take()) is not None and is_held:
                outbox.hold(entry)
        outbox.offline()
        for entry in outbox.unconfirmed():
            outbox.requeue(entry)
    outbox.online()
    assert take_all(setup) == alarms
    assert (outbox.counts.accepted, outbox.counts.delivered, outbox.waiting) == (3, 3, 0)
