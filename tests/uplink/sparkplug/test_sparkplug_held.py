"""What a host may have missed comes again to the next one."""

from __future__ import annotations

import pytest

from gateway.pipeline.flow.outbox import Entry
from gateway.uplink.sparkplug import held as module
from gateway.uplink.sparkplug.held import HeldDeliveries
from tests.declared_limits import reaches
from tests.uplink.sparkplug.uplink_rig import FakeOutbox


def entries(outbox: FakeOutbox, count: int) -> list[Entry]:
    for seq in range(1, count + 1):
        outbox.put(seq)
    return [entry for entry in iter(outbox.take, None) if entry is not None]


def test_what_was_sent_long_enough_before_counts_as_delivered() -> None:
    outbox, held = FakeOutbox(), HeldDeliveries(10)
    assert held.host(1) == []
    for now_ns, entry in enumerate(entries(outbox, 5)):
        held.add(entry, now_ns)
    held.release(11)
    assert outbox.acknowledged == [1, 2]
    assert held.host(1) == []  # a rebirth
    assert [entry.position[1] for entry in held.host(2)] == [3, 4, 5]
    held.release(100)
    assert outbox.acknowledged == [1, 2]


def test_without_a_time_everything_counts_at_once() -> None:
    outbox, held = FakeOutbox(), HeldDeliveries(0)
    for entry in entries(outbox, 2):
        held.add(entry, 0)
    assert (outbox.acknowledged, len(held)) == ([1, 2], 0)


@reaches("gateway.uplink.sparkplug.held.HELD_MAX")
def test_it_is_bounded_and_says_what_it_gave_up(monkeypatch: pytest.MonkeyPatch) -> None:
    outbox, held = FakeOutbox(), HeldDeliveries(10)
    monkeypatch.setattr(module, "HELD_MAX", 3)
    for entry in entries(outbox, 5):
        held.add(entry, 0)
    level = held.level()
    assert outbox.acknowledged == [1, 2]
    assert (level.depth, level.lost) == (3, 2)
