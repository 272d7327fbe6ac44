"""Records that a host may have missed are resent to the next host."""

from __future__ import annotations

import pytest

from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.uplink.sparkplug import unconfirmed as module
from gateway.uplink.sparkplug.unconfirmed import UnconfirmedDeliveries
from tests.support.declared_limits import reaches
from tests.uplink.sparkplug.uplink_rig import FakeOutbox


def entries(outbox: FakeOutbox, count: int) -> list[DeliveryEntry]:
    for seq in range(1, count + 1):
        outbox.put(seq)
    return [entry for entry in iter(outbox.take, None) if entry is not None]


def test_record_counts_as_delivered_after_the_hold_time() -> None:
    outbox, deliveries = FakeOutbox(), UnconfirmedDeliveries(10)
    assert deliveries.set_host(1) == []
    for now_ns, entry in enumerate(entries(outbox, 5)):
        deliveries.add(entry, now_ns)
    deliveries.release(11)
    assert outbox.acknowledged == [1, 2]
    assert deliveries.set_host(1) == []  # a rebirth
    assert [entry.position[1] for entry in deliveries.set_host(2)] == [3, 4, 5]
    deliveries.release(100)
    assert outbox.acknowledged == [1, 2]


def test_records_are_acknowledged_at_once_without_a_hold_time() -> None:
    outbox, deliveries = FakeOutbox(), UnconfirmedDeliveries(0)
    for entry in entries(outbox, 2):
        deliveries.add(entry, 0)
    assert (outbox.acknowledged, len(deliveries)) == ([1, 2], 0)


@reaches("gateway.uplink.sparkplug.unconfirmed.HELD_MAX")
def test_held_records_are_bounded_and_overflow_is_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    outbox, deliveries = FakeOutbox(), UnconfirmedDeliveries(10)
    monkeypatch.setattr(module, "HELD_MAX", 3)
    for entry in entries(outbox, 5):
        deliveries.add(entry, 0)
    level = deliveries.level()
    assert outbox.acknowledged == [1, 2]
    assert (level.depth, level.lost) == (3, 2)
