"""A heartbeat repeats the current value of a point whose device reports only changes."""

from __future__ import annotations

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image
from tests.support.manual_clock import ManualClock

S = 1_000_000_000
LAYOUT = Layout(device="d", scan="", points=[Point(device="d", tag=tag, type=ValueType.INT) for tag in "abc"])


class Rig:
    """A hub with one stream that is not journaled, and its subscriber."""

    lag, is_replaying = 0, False

    def __init__(self):
        self.clock, self.second, self.heartbeats = ManualClock(), 0, []
        self.hub = Hub(clock=self.clock, journal=self, epoch=1, image=Image([]), set_alarm=lambda _ns: None)

    def is_blocked(self):
        return False

    def connect(self, **policy):
        stream = Stream("s", ReportPolicy(**policy), None, {LAYOUT: (0, 1, 2)})
        self.hub._connect([(stream, [self])], Image([LAYOUT]))

    def offer(self, batch, _stream):
        if batch.kind is not BatchKind.EVENT:
            self.heartbeats += [(self.second, *row[1:3], batch.received_ns) for row in batch.rows()]

    def event(self, column, value, *, at, cause=BatchCause.EVENT, quality=q.GOOD):
        fields = {"kind": BatchKind.EVENT, "cause": cause, "quality": quality, "received_ns": at}
        self.hub.put(Batch(layout=LAYOUT, columns=(column,), values=(value,), **fields))

    def wait(self, seconds):
        for _ in range(seconds):
            self.clock.advance(1)
            self.second += 1
            self.hub.on_deadline(self.clock.monotonic_ns())


@pytest.mark.parametrize("on", [ReportOn.CHANGE, ReportOn.BEND])
def test_each_quiet_point_is_repeated_with_its_own_time_and_quality(on):
    rig = Rig()
    rig.connect(on=on, heartbeat_ns=10 * S)
    rig.event(0, 5, at=100)
    rig.event(1, 6, at=200)
    rig.wait(14)
    rig.event(1, None, at=300, quality=q.BAD)
    rig.event(0, 99, at=400, cause=BatchCause.HISTORY)
    rig.wait(10)
    assert rig.heartbeats == [(10, 5, 0, 100), (10, 6, 0, 200), (20, 5, 0, 100), (24, None, q.BAD, 300)]


def test_a_heartbeat_that_a_reload_adds_needs_no_new_event():
    rig = Rig()
    rig.connect()
    rig.event(0, 5, at=100)
    for _ in range(2):  # the second reload does not restart the period
        rig.connect(heartbeat_ns=10 * S)
        rig.wait(6)
    assert rig.heartbeats == [(10, 5, 0, 100)]


def test_records_are_not_repeated():
    rig = Rig()
    rig.hub.supplied = {LAYOUT}
    rig.connect(heartbeat_ns=10 * S)
    rig.event(0, 5, at=100)
    rig.wait(30)
    assert rig.heartbeats == []
