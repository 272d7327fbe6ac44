"""The disk fails and the gateway goes on without it: live values pass, nothing waits for a commit."""

from __future__ import annotations

import contextlib
import errno

import pytest

from gateway.core.batch import Batch
from gateway.core.errors import StorageError
from gateway.pipeline.flow.outbox import Entry, Replay
from tests.pipeline.flow.outbox_rig import Setup
from tests.pipeline.journal.support import LAYOUT


def taken(setup: Setup) -> list[tuple[int, int]]:
    found: list[Entry] = []
    for _ in range(20):
        setup.thread.step()
        while (entry := setup.outbox.take()) is not None:
            found.append(entry)
            entry.acknowledge()
    return [entry.position for entry in found]


@pytest.mark.parametrize("live_first", [False, True])
def test_what_was_on_disk_and_what_is_live_gets_out_and_the_rest_is_counted(*, live_first: bool) -> None:
    setup = Setup(Replay(live_first=live_first))
    kept = [setup.offer() for _ in range(3)]  # the uplink is away
    assert setup.bench.journal.commit()
    unkept = setup.offer()  # waits for a commit that never comes
    setup.disk.sync_error = errno.EIO
    assert not setup.bench.journal.commit()
    setup.outbox.online()
    before = taken(setup)
    assert before == kept  # the hole stays open: it waits
    setup.outbox.disk_failed()
    with contextlib.suppress(StorageError):
        setup.offer()  # the journal refuses it, the store lets it pass live
    batch = setup.bench.seq + 1
    setup.bench.seq = batch
    live = (setup.bench.journal.epoch, batch)
    setup.outbox.offer(Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=live[0], seq=live[1]), "a")
    assert taken(setup) == [live]
    assert unkept not in before
    assert setup.outbox.unkept == 1
    assert not setup.outbox.is_behind


def test_an_uplink_that_is_away_then_counts_what_is_gone() -> None:
    setup = Setup(Replay())
    setup.outbox.disk_failed()
    for number in (1, 2):
        setup.outbox.offer(
            Batch(layout=LAYOUT, values=(1, 2), received_ns=0, epoch=setup.bench.journal.epoch, seq=number),
            "a",
        )
    assert (setup.outbox.unkept, setup.outbox.is_behind) == (2, False)
