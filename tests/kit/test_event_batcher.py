"""Batching of device events, and marking points with a quality instead of a new value."""

from __future__ import annotations

from collections.abc import Sequence

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.values.limit import OUT_OF_RANGE_QUALITIES, Limit
from gateway.kit.event_batcher import EventBatcher

POINTS = [Point(device="d", tag=f"t{column}", type=ValueType.FLOAT) for column in range(3)]
LAYOUT = Layout(device="d", scan="", points=POINTS)
LOST = q.BAD | q.COMM_LOST


def add(batcher: EventBatcher, columns: Sequence[int], values: Sequence[Value], *, native: int = 0) -> None:
    count = len(columns)
    batcher.add(
        columns, values=values, quality=[q.GOOD] * count, native=[native] * count, times=[None] * count,
        doubts=[q.GOOD] * count,
    )  # fmt: skip


def done(batcher: EventBatcher) -> list[Batch]:
    return batcher.batches(received_ns=1, monotonic_ns=2)


def start_batch(batcher: EventBatcher, cause: BatchCause) -> None:
    batcher.begin(cause, received_ns=1, monotonic_ns=2)


def test_consecutive_events_with_the_same_cause_form_one_batch() -> None:
    batcher = EventBatcher(LAYOUT)
    start_batch(batcher, BatchCause.EVENT)
    add(batcher, [0, 1], [1.0, 2.0])
    start_batch(batcher, BatchCause.EVENT)
    add(batcher, [0], [3.0])
    start_batch(batcher, BatchCause.INTEGRITY)
    add(batcher, [2], [4.0])
    events, read = done(batcher)
    assert (events.cause, events.columns, events.values) == (BatchCause.EVENT, (0, 1, 0), (1.0, 2.0, 3.0))
    assert (read.cause, read.columns, read.kind) == (BatchCause.INTEGRITY, (2,), BatchKind.EVENT)
    assert (events.quality, events.source_time_ns, events.native) == (q.GOOD, None, 0), "one for all"
    assert not done(batcher)
    assert batcher.values_taken == 4


def test_marked_points_keep_their_value_unless_they_have_none() -> None:
    batcher = EventBatcher(LAYOUT)
    start_batch(batcher, BatchCause.EVENT)
    add(batcher, [0, 1], [1.0, 2.0], native=5)
    batcher.mark([0, 2], q.UNCERTAIN | q.STALE)
    batcher.mark([1, 2], LOST)
    batcher.mark([1], LOST)
    (batch,) = done(batcher)
    assert batch.columns == (0, 1, 0, 1, 2), "a point that never had a value is not marked uncertain"
    assert batch.values == (1.0, 2.0, 1.0, None, None)
    assert batch.quality == (q.GOOD, q.GOOD, q.UNCERTAIN | q.STALE, LOST, LOST)
    assert batch.native == (5, 5, 5, 0, 0)
    assert batcher.values_taken == 2, "a mark is no value"
    batcher.mark([1], q.UNCERTAIN | q.STALE)
    assert not done(batcher), "it is bad already"


def test_every_cyclic_change_is_passed_on_with_its_deadband() -> None:
    high = Limit(0, 10, OUT_OF_RANGE_QUALITIES["uncertain"], OUT_OF_RANGE_QUALITIES["uncertain"])
    batcher = EventBatcher(LAYOUT, deadbands=(0.0, 0.5, 0.0), limits={2: high})
    start_batch(batcher, BatchCause.CYCLIC)
    assert batcher.has_changed(1, 1.0, q.GOOD)
    add(batcher, [0, 1, 2], [1.0, 1.0, 99.0])
    assert [batcher.has_changed(column, 1.0, q.GOOD) for column in (0, 1)] == [False, False]
    assert batcher.has_changed(0, 1.1, q.GOOD)
    assert batcher.has_changed(1, 1.5, q.GOOD)
    assert batcher.has_changed(1, 1.0, q.UNCERTAIN)
    assert not batcher.has_changed(2, 99.0, q.GOOD), "it is still out of range"
    (batch,) = done(batcher)
    assert batch.quality == (q.GOOD, q.GOOD, q.UNCERTAIN | q.OUT_OF_RANGE)
    assert batch.deadbands == {1: 0.5}
    start_batch(batcher, BatchCause.EVENT)
    add(batcher, [1], [1.1])
    assert done(batcher)[0].deadbands is None


def test_lost_device_keeps_only_its_lasting_values() -> None:
    batcher = EventBatcher(LAYOUT, lasting=[1])
    notified: list[tuple[Value, int]] = []

    def on_value(value: Value, quality: int) -> None:
        notified.append((value, quality))

    assert batcher.watches.watch(0, on_value)
    start_batch(batcher, BatchCause.EVENT)
    add(batcher, [0, 1], [1.0, 2.0])
    done(batcher)
    lost = batcher.lost(received_ns=1, monotonic_ns=2)
    assert (lost.columns, lost.values, lost.quality) == ((0, 2), (None, None), LOST)
    assert notified == [(1.0, q.GOOD), (None, LOST)]
    batcher.watches.unwatch(0, on_value)
    assert not batcher.is_known(0)
    assert batcher.has_changed(0, 1.0, q.GOOD)


def test_history_values_neither_notify_watches_nor_become_the_last_value() -> None:
    batcher = EventBatcher(LAYOUT)
    notified: list[Value] = []
    assert batcher.watches.watch(0, lambda value, _quality: notified.append(value))
    start_batch(batcher, BatchCause.EVENT)
    add(batcher, [0], [1])
    start_batch(batcher, BatchCause.HISTORY)
    add(batcher, [0], [5])
    assert [batch.values for batch in done(batcher)] == [(1,), (5,)]
    assert notified == [1]
    assert batcher.has_changed(0, 5, 0)


def test_an_older_event_does_not_become_the_reference_for_changes() -> None:
    batcher, now_ns = EventBatcher(LAYOUT, deadbands=[1.0] * 3), 100 * 10**9

    def take(cause: BatchCause, value: float, time_ns: int | None = None) -> None:
        batcher.begin(cause, received_ns=now_ns, monotonic_ns=0)
        batcher.add([0], values=[value], quality=[q.GOOD], native=[0], times=[time_ns], doubts=[q.GOOD])
        batcher.batches(received_ns=now_ns, monotonic_ns=0)

    take(BatchCause.INTERROGATION, 10.0)
    take(BatchCause.EVENT, 20.0, now_ns // 2)
    assert batcher.has_changed(0, 20.0, q.GOOD)
    take(BatchCause.CYCLIC, 20.3)
    assert not batcher.has_changed(0, 20.3, q.GOOD)
    take(BatchCause.EVENT, 30.0, now_ns)
    assert not batcher.has_changed(0, 30.0, q.GOOD)
