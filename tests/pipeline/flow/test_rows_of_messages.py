"""The rows that the hub reports to a table for pushed messages."""

from types import SimpleNamespace

from gateway.aio.clock import SystemClock
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Layout, Point, Priority, ValueType
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.scans.scan_rows import PARTS_STREAM
from gateway.pipeline.flow.streams.receipts import ManualReceipt
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.times.source_times import TimePolicy
from gateway.pipeline.flow.values.image import Image

LAYOUT = Layout(device="d", scan="", points=[Point(device="d", tag=tag, type=ValueType.INT) for tag in "ab"])
NOW_NS = 1_800_000_000 * 10**9


class Table:
    def __init__(self):
        self.stored, self.receipt = {"table": [], PARTS_STREAM: []}, ManualReceipt()
        journal = SimpleNamespace(append=self.append)
        self.hub = hub = Hub(
            clock=SystemClock(), journal=journal, epoch=1, image=Image(()), set_alarm=lambda _: None
        )
        policy = ReportPolicy(on=ReportOn.SCAN, is_row=True, is_table=True)
        hub.messages.reset({LAYOUT})
        hub._connect([(Stream("table", policy, Priority.NORMAL, {LAYOUT: (0, 1)}), ())], Image([LAYOUT]))
        hub.source_times.configure({LAYOUT: TimePolicy(link="in")}, hub.image)

    def append(self, batches, *, lane):
        for batch, stream in batches:
            self.stored[stream].append(batch)
        return self.receipt

    def put(self, *values, cause=BatchCause.EVENT, **keys):
        keys = {"columns": tuple(range(len(values))), "is_message": True, "received_ns": NOW_NS} | keys
        return self.hub.put_all(
            [Batch(layout=LAYOUT, values=values, kind=BatchKind.EVENT, cause=cause, **keys)]
        )

    def values(self, stream="table"):
        return [batch.values for batch in self.stored[stream]]


def test_only_new_messages_are_rows_and_the_history_has_the_rest():
    table = Table()
    table.put(1, 1, is_retained=True)
    receipt = table.put(1, 1, deadbands={0: 5, 1: 5})
    assert not receipt.is_committed()
    table.put(None, None, quality=q.BAD | q.COMM_LOST, is_message=False)
    table.put(1, 1, is_retained=True)
    table.put(2, 1, is_retained=True)
    assert table.values() == [(1, 1)]
    assert table.values(PARTS_STREAM) == [(1, 1), (None, None), (1, 1), (2, 1)]


def test_a_message_that_is_late_for_only_one_tag_is_one_row():
    table = Table()
    table.put(2, source_time_ns=NOW_NS)
    table.put(1, 10, source_time_ns=NOW_NS - 10**9)
    assert table.values(PARTS_STREAM) == [(2,), (1,), (10,)]
    assert table.values() == [(2,), (1, 10)]


def test_a_retained_reading_is_a_row_only_if_it_is_newer_than_the_last_row():
    table = Table()
    for value, is_retained in [(1, True), (2, True), (3, False), (2, True), (3, True), (4, True), (4, True)]:
        table.put(value, 0, source_time_ns=NOW_NS - 10**9 + value * 10**6, is_retained=is_retained)
    assert table.values() == [(3, 0), (4, 0)]


def test_a_birth_stands_for_one_message_of_the_history():
    table = Table()
    table.put(0, 0, source_time_ns=NOW_NS - 5 * 10**9)
    table.put(2, 2, source_time_ns=NOW_NS, cause=BatchCause.INTERROGATION)
    for value, age_ns in [(1, 10**9), (2, 10**6), (2, 0), (2, 0)]:
        table.put(value, value, source_time_ns=NOW_NS - age_ns, cause=BatchCause.HISTORY)
    assert [NOW_NS - row.source_time_ns for row in table.stored["table"][1:]] == [0, 10**9, 10**6, 0]
