"""Which rows of the journal reach a control centre as events."""

from __future__ import annotations

from collections import deque
from typing import Any

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.server_feed import ServerFeed
from gateway.pipeline.flow.reporting.batch_rows import split

LAYOUT = Layout(device="bay", scan="", points=(Point(device="bay", tag="breaker", type=ValueType.INT),))


class Records:
    """The outboxes of a feed, as a relay. None stands for a wait for the journal."""

    def __init__(self, batches: tuple[Batch | None, ...]) -> None:
        self.batches = deque(batches)

    @property
    def is_behind(self) -> bool:
        return bool(self.batches)

    def take(self, _take_stored: object) -> DeliveryEntry | None:
        batch = self.batches.popleft() if self.batches else None
        return batch and DeliveryEntry(self, (0, 0), (batch.epoch, batch.seq), batch, "", is_historical=False)


def row(value: Value, cause: BatchCause = BatchCause.INTERROGATION, **more: Any) -> Batch:
    more = {"kind": BatchKind.EVENT, "columns": (0,), "received_ns": 1} | more
    return Batch(layout=LAYOUT, values=(value,), cause=cause, **more)


def sent(
    *batches: Batch | None, configured_at: tuple[int, int] | None = None
) -> list[tuple[Value, int | None]]:
    feed = ServerFeed(lambda: None)
    feed.relay, feed.configured_at = Records(batches), configured_at
    entries = [entry for _ in range(2 * len(batches)) if (entry := feed.take())]
    assert len(entries) == len([*filter(None, batches)]), "every record needs an outcome"
    return [(value, time_ns) for entry in entries for _, value, _, time_ns in entry.batch.rows()]


def test_a_trip_of_a_slow_clock_is_one_event() -> None:
    late, copy = row(1, BatchCause.HISTORY, source_time_ns=5), row(1, BatchCause.INTEGRITY)
    assert sent(row(2, native=0), late, row(1), copy) == [(2, None), (1, 5)]


def test_the_current_value_follows_an_event_that_was_really_older() -> None:
    assert sent(row(2), row(1, BatchCause.HISTORY, source_time_ns=5), row(2)) == [
        (2, None),
        (1, 5),
        (2, None),
    ]


LOST = row(None, BatchCause.EVENT, quality=q.BAD | q.COMM_LOST, received_ns=33)


def test_the_current_state_follows_events_that_are_dated_before_an_outage() -> None:
    state, copy = row(1, source_time_ns=19, received_ns=46), row(1, BatchCause.INTEGRITY, received_ns=46)
    for cause in BatchCause.HISTORY, BatchCause.EVENT:
        early, late = (row(1, cause, source_time_ns=at_ns, received_ns=46) for at_ns in (19, 40))
        assert sent(LOST, early, state, copy, copy) == [(None, None), (1, 19), (1, None)]
        assert sent(LOST, early, late, copy) == [(None, None), (1, 19), (1, 40)]


def test_the_first_event_that_is_dated_after_an_outage_passes_the_deadband() -> None:
    feed = ServerFeed(lambda: None)
    feed.relay = Records((LOST, *(row(1, BatchCause.EVENT, source_time_ns=at) for at in (19, 20, 40, 41))))
    assert [feed.take() and feed.is_new_period for _ in range(5)] == [False, False, False, True, False]


def test_the_first_state_after_a_start_or_a_reload_passes_once() -> None:
    for epoch, configured_at in [(2, (2, 0)), (2, (2, 3)), (1, (1, 1))]:
        queued = row(1, BatchCause.EVENT, source_time_ns=5, epoch=1, seq=1)
        first, second = (row(1, epoch=epoch, seq=seq) for seq in (2, 3))
        assert sent(queued, first, second, configured_at=configured_at) == [(1, 5), (1, None)]


def test_equal_values_pass_if_they_say_something() -> None:
    for second in (
        row(1, BatchCause.EVENT),
        row(1, BatchCause.INTEGRITY, kind=BatchKind.SNAPSHOT),
        row(1, recurrence=Recurrence.PAST),
        row(1, quality=q.UNCERTAIN | q.BLOCKED),
        row(1, native=0x80),
    ):
        assert len(sent(row(1, native=0), second)) == 2


def test_a_state_at_a_start_has_the_time_of_the_gateway() -> None:
    state = {"source_time_ns": 5, "recurrence": Recurrence.STATE, "confirmed": (1, q.GOOD)}
    first = row(1, BatchCause.INTEGRITY, **state)
    assert sent(first) == sent(row(2), first)[1:] == [(1, None)]
    assert first.source_time_ns == 5, "other receivers share the batch"
    assert sent(row(1, BatchCause.HISTORY, source_time_ns=5), first) == [(1, 5)]
    assert sent(row(1, BatchCause.INTERROGATION, **state)) == [(1, 5)]
    assert sent(row(1, BatchCause.INTEGRITY, **state | {"recurrence": Recurrence.PAST})) == [(1, 5)]


def test_the_copy_of_a_misdated_value_passes_only_without_its_original() -> None:
    copy, original = split(row(1, BatchCause.EVENT, source_time_ns=5), [], [0])
    assert sent(copy, original) == sent(copy, None, original) == [(1, 5)]
    assert sent(copy) == [(1, None)]
    assert sent(copy, row(2, BatchCause.EVENT, source_time_ns=6, monotonic_ns=9)) == [(1, None), (2, 6)]
