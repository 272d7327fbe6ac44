"""Between devices and the journal: acknowledging after commit, buffering while blocked, reporting a loss
once.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

import pytest

from gateway.core.point import Layout, Point, ValueType
from gateway.kit.backpressure_buffer import STORAGE_CHECK_NS, BackpressureBuffer
from gateway.kit.commit_acknowledger import CommitAcknowledger
from gateway.kit.event_batcher import EventBatcher
from gateway.kit.lost_values import LostValues
from tests.kit.recording_sink import FakeReceipt, RecordingSink

S = 10**9


class Clock:
    def wall_ns(self) -> int:
        return 5

    def monotonic_ns(self) -> int:
        return 7

    def is_synchronised(self) -> bool:
        return True


def test_only_committed_batches_are_acknowledged_in_order() -> None:
    acknowledged: list[Sequence[int]] = []
    acknowledger: CommitAcknowledger[int] = CommitAcknowledger(acknowledged.append)
    first, second, third = FakeReceipt(), FakeReceipt(), FakeReceipt()
    acknowledger.enter(1, [first, second])
    acknowledger.enter(2, [third])
    acknowledger.enter(3, [])
    third.commit()
    first.commit()
    assert acknowledged == []
    assert len(acknowledger) == 3
    second.commit()
    assert acknowledged == [[1, 2, 3]]
    acknowledger.enter(4, [second])
    assert acknowledged == [[1, 2, 3], [4]], "it was on disk already"
    last = FakeReceipt()
    acknowledger.enter(5, [last])
    acknowledger.is_closed = True
    last.commit()
    assert (len(acknowledged), len(acknowledger)) == (2, 0), "nothing is acknowledged after closing"


def test_events_are_buffered_in_order_while_storage_is_blocked(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    sink = RecordingSink()
    buffer: BackpressureBuffer[int] = BackpressureBuffer("line", sink, capacity=3)
    assert not buffer.must_wait()
    sink.blocked = True
    assert buffer.must_wait()
    assert buffer.add([1, 2], 0)
    assert not buffer.add([3, 4, 5], 10)
    assert (len(buffer), buffer.dropped, buffer.deadline_ns) == (3, 2, STORAGE_CHECK_NS)
    sink.blocked = False
    assert buffer.must_wait(), "buffered items go first"
    assert not buffer.is_due(STORAGE_CHECK_NS - 1)
    assert buffer.is_due(STORAGE_CHECK_NS)
    assert not buffer.is_due(STORAGE_CHECK_NS), "once"
    buffer.keep(lambda item: item != 2)
    assert buffer.take() == [1, 3]
    assert not buffer.must_wait()
    for _ in range(2):
        buffer.log_journal_lagging(3 * S)
    for _ in range(2):
        buffer.log_journal_caught_up()
    assert [record.message for record in caplog.records] == [
        "the journal is lagging: devices keep their events until it catches up",
        "the journal has caught up",
    ]


def test_loss_is_reported_once_and_only_if_nothing_was_received() -> None:
    sink = RecordingSink()
    lost = LostValues(sink, Clock())
    alive, dead = (
        EventBatcher(Layout(device=name, scan="", points=[Point(device=name, tag="t", type=ValueType.INT)]))
        for name in ("here", "gone")
    )
    for device in (alive, dead):
        lost.expect(device, 2 * S)
    lost.expect(dead, 3 * S)
    assert lost.deadline_ns == 2 * S, "the first time stays"
    lost.cancel_loss(alive)
    assert not lost.on_deadline(S)
    sink.blocked = True
    assert not lost.on_deadline(2 * S)
    assert lost.deadline_ns == 2 * S + STORAGE_CHECK_NS
    sink.blocked = False
    assert lost.on_deadline(2 * S + STORAGE_CHECK_NS)
    assert sink.points == {"gone/t": (None, "bad/comm-lost")}
    assert lost.deadline_ns is None
    lost.expect(dead, 4 * S)
    assert lost.deadline_ns is None, "the loss was already reported"
    lost.cancel_loss(dead)
    lost.expect(dead, 5 * S)
    assert lost.on_deadline(5 * S)
    assert len(sink.batches) == 2
