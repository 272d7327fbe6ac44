"""The hub: a single sequence for all records, report state that survives a reload, timers, and storage
back-pressure.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Priority, ValueType
from gateway.pipeline.flow.conversion.expressions import BlockExpressions, TagExpression
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.translate.expressions.expression import Kind as Kind_
from gateway.pipeline.translate.expressions.expression import compile_expression
from tests.pipeline.flow.hub_rig import MS, Rig, S, layout, stream


@given(
    puts=st.lists(st.tuples(st.integers(0, 2), st.integers(0, 3), st.integers(0, 400)), max_size=40),
    reload_after=st.integers(0, 40),
)
def test_sequence_numbers_increase_by_one_and_are_never_reused(
    puts: list[tuple[int, int, int]], reload_after: int
) -> None:
    """This holds across streams, lanes, timers, events and a reload.

    The journal and the outbox get the same numbers.
    """
    layouts = tuple(layout(f"d{n}") for n in range(3))
    streams = [
        stream("a", layouts[0], min_ns=100 * MS, heartbeat_ns=300 * MS),
        stream("b", layouts[0], lane=Priority.ALARM),
        stream("c", layouts[1], heartbeat_ns=200 * MS),
        stream("d", layouts[2]),
    ]
    rig = Rig(*streams, layouts=layouts)
    for number, (index, value, wait_ms) in enumerate(puts):
        if number == reload_after:
            rig.connect(*reversed(streams), layouts=layouts)
        kind = BatchKind.EVENT if value == 3 else BatchKind.SCAN
        rig.put(layouts[index], value, value, kind=kind)
        rig.run_until(rig.clock.now_ns + wait_ms * MS)
    numbered = [(record[2].epoch, record[2].seq) for record in rig.journal.records]
    assert numbered == [(7, seq) for seq in range(1, len(numbered) + 1)]
    assert rig.box.offered == numbered
    assert rig.hub.position == (7, len(numbered))
    assert rig.hub.counters.records == len(numbered)


@given(
    scans=st.lists(st.tuples(st.integers(0, 2), st.integers(0, 3)), max_size=20),
    cuts=st.lists(st.integers(0, 20), max_size=4),
)
def test_put_all_reports_the_same_as_separate_puts(scans: list[tuple[int, int]], cuts: list[int]) -> None:
    layouts = tuple(layout(f"d{n}") for n in range(3))
    streams = [stream("a", layouts[0]), stream("b", layouts[0], lane=Priority.ALARM), stream("c", layouts[1])]
    alone, together = Rig(*streams, layouts=layouts), Rig(*streams, layouts=layouts)
    batches = [(layouts[index], (value, 1)) for index, value in scans]
    for block, values in batches:
        alone.put(block, *values)
    now_ns = together.clock.now_ns
    for start, end in itertools.pairwise(sorted({0, *cuts, len(batches)})):
        together.hub.put_all(
            [
                Batch(layout=block, values=values, received_ns=now_ns, monotonic_ns=now_ns)
                for block, values in batches[start:end]
            ]
        )
    assert sorted(together.journal.records, key=lambda record: record[2].seq) == alone.journal.records
    assert together.box.offered == alone.box.offered
    assert together.hub.position == alone.hub.position


def test_several_scans_cost_the_journal_one_call_for_each_lane() -> None:
    layouts = tuple(layout(f"d{n}") for n in range(5))
    rig = Rig(
        *[stream("a", block) for block in layouts],
        stream("b", layouts[0], lane=Priority.ALARM),
        layouts=layouts,
    )
    committed: list[str] = []
    rig.hub.put_all([Batch(layout=block, values=(1, 2), received_ns=1, monotonic_ns=1) for block in layouts])
    assert len(rig.journal.records) == 6
    assert len(rig.journal.receipts) == 2
    rig.hub.on_commit(Priority.NORMAL, lambda: committed.append("normal"))
    for receipt in rig.journal.receipts:
        assert not committed
        receipt.commit()
        if rig.journal.receipts[0] is receipt:
            break
    assert committed == ["normal"]


def test_put_all_is_committed_once_the_journal_has_written_it() -> None:
    block, committed = layout(count=1), list[str]()
    rig = Rig(stream("a", block), layouts=(block,))

    def scans() -> Iterator[Batch]:
        yield Batch(layout=block, values=(1,), received_ns=1, monotonic_ns=1)
        rig.hub.on_commit(Priority.NORMAL, lambda: committed.append("the first"))
        yield Batch(layout=block, values=(2,), received_ns=2, monotonic_ns=2)

    rig.hub.put_all(scans())
    assert not committed
    rig.journal.receipts[-1].commit()
    assert committed == ["the first"]


def test_receipt_of_put_all_waits_for_every_lane() -> None:
    block, unpublished = layout("a"), layout("b")
    rig = Rig(stream("a", block), stream("b", block, lane=Priority.ALARM), layouts=(block, unpublished))
    first, last = (Batch(layout=one, values=(1, 2), received_ns=1) for one in (block, unpublished))
    assert rig.hub.put_all([last]).is_committed()
    receipt = rig.hub.put_all([first, last])
    for lane_receipt in rig.journal.receipts:
        assert not receipt.is_committed()
        lane_receipt.commit()
    assert receipt.is_committed()


def test_delayed_change_and_heartbeat_are_sent_when_due() -> None:
    block = layout(count=1)
    rig = Rig(stream("a", block, min_ns=10 * S, heartbeat_ns=60 * S), layouts=(block,))
    rig.put(block, 1)
    rig.run_until(104 * S)
    rig.put(block, 2)
    rig.run_until(300 * S)
    assert [record[2].values for record in rig.journal.records] == [
        (1,),
        *[(2,)] * 4,
    ]


def test_timer_memory_and_wakeups_are_bounded_by_the_deadlines() -> None:
    """Each change is delayed by the minimum interval, while the next heartbeat is far away."""
    block = layout(count=1)
    rig = Rig(stream("a", block, min_ns=100 * MS, heartbeat_ns=60 * S), layouts=(block,))
    for number in range(5000):
        rig.put(block, number)
        rig.run_until(rig.clock.now_ns + 50 * MS)
        assert len(rig.hub._reports.heap) <= 3
    assert rig.wakeups <= 2 * len(rig.journal.records)
    assert len(rig.journal.records) >= 2400


def test_reload_keeps_the_report_state_of_unchanged_rules_only() -> None:
    block, other = layout("d"), layout("e")
    stays, changes = stream("stays", block, heartbeat_ns=60 * S), stream("changes", other)
    rig = Rig(stays, changes, layouts=(block, other))
    rig.put(block, 1, 1)
    rig.put(other, 1, 1)
    before = len(rig.journal.records)
    rig.clock.now_ns += 10 * S
    after = (stream("stays", block, heartbeat_ns=60 * S), stream("changes", other, min_ns=S))
    rig.connect(*after, layouts=(block, other))
    rig.put(block, 1, 1)
    rig.put(other, 1, 1)
    assert [record[1] for record in rig.journal.records[before:]] == ["changes"]
    reading = rig.hub.image.find("d", "t0")
    assert reading is not None
    assert reading.value == 1
    rig.run_until(161 * S)
    assert [record[1] for record in rig.journal.records[before + 1 :]] == ["stays"]  # its heartbeat, at 60 s


def test_delayed_change_survives_a_reload() -> None:
    block = layout(count=1)
    rig = Rig(stream("a", block, min_ns=10 * S), layouts=(block,))
    rig.put(block, 1)
    rig.put(block, 2)
    rig.connect(stream("a", block, min_ns=10 * S), layouts=(block,))
    rig.run_until(120 * S)
    assert [record[2].values for record in rig.journal.records] == [(1,), (2,)]


def test_heartbeats_wait_under_back_pressure() -> None:
    block = layout(count=1)
    rig = Rig(stream("a", block, min_ns=S, heartbeat_ns=10 * S), layouts=(block,))
    rig.put(block, 1)
    rig.journal.blocked = True
    rig.run_until(150 * S)
    assert len(rig.journal.records) == 1
    assert rig.wakeups <= 60  # once a second, not in a busy loop
    assert rig.hub.is_blocked()
    rig.journal.blocked = False
    rig.run_until(152 * S)
    assert [record[2].values for record in rig.journal.records] == [(1,), (1,)]
    rig.run_until(165 * S)
    assert len(rig.journal.records) == 3


@pytest.mark.parametrize("on", [ReportOn.CHANGE, ReportOn.SCAN])
def test_scan_after_a_pause_does_not_replace_a_deferred_report(on):
    block = layout(count=1)
    rig = Rig(stream("a", block, on=on, min_ns=S, heartbeat_ns=10 * S), layouts=(block,))
    rig.put(block, 1)
    rig.put(block, 2)
    rig.journal.is_blocked = lambda: True  # like the real journal, it still accepts records
    rig.run_until(150 * S)
    rig.journal.is_blocked = lambda: False
    rig.put(block, 3)
    assert [record[2].values for record in rig.journal.records] == [(1,), (2,), (3,)]


@pytest.mark.parametrize("policy", [{"on": ReportOn.SCAN, "min_ns": 60 * S}, {"on": ReportOn.BEND}])
def test_back_pressure_does_not_hold_back_a_deferred_failure(policy):
    block = layout(count=1)
    rig = Rig(stream("a", block, **policy), layouts=(block,))
    for second, value in enumerate((1, 2), 1):
        rig.put(block, value)
        rig.run_until(second * S)
    rig.put(block, None, quality=q.BAD | q.COMM_LOST)
    rig.journal.is_blocked = lambda: True  # like the real journal, it still accepts changes of quality
    assert not q.is_bad(rig.journal.records[-1][2].quality_column()[0])
    for second in range(3, 20):
        rig.run_until(second * S)
        rig.hub.each_second()
    assert list(rig.journal.records[-1][2].quality_column()) == [q.BAD | q.COMM_LOST]


def test_image_is_updated_even_if_nothing_is_reported() -> None:
    block = layout()
    rig = Rig(layouts=(block,))
    receipt = rig.put(block, None, 5, quality=(q.BAD | q.COMM_LOST, q.GOOD))
    assert receipt.is_committed()
    called: list[int] = []
    receipt.on_commit(lambda: called.append(1))
    assert called == [1]
    first, second = rig.hub.image.find("d", "t0"), rig.hub.image.find("d", "t1")
    assert first is not None
    assert second is not None
    assert (first.value, first.quality) == (None, q.BAD | q.COMM_LOST)
    assert (second.value, second.quality) == (5, q.GOOD)
    assert rig.hub.position == (7, 0)


def test_a_receipt_of_several_records_is_committed_when_all_are() -> None:
    block = layout()
    rig = Rig(stream("a", block), stream("b", block, lane=Priority.ALARM), layouts=(block,))
    receipt = rig.put(block, 1, 2)
    called: list[int] = []
    receipt.on_commit(lambda: called.append(1))
    rig.journal.receipts[1].commit()
    assert (receipt.is_committed(), called) == (False, [])
    rig.journal.receipts[0].commit()
    assert (receipt.is_committed(), called) == (True, [1])


def test_on_commit_waits_for_the_newest_record_of_its_lane() -> None:
    block, other = layout("d"), layout("e")
    rig = Rig(stream("a", block), stream("b", other, lane=Priority.ALARM), layouts=(block, other))
    called: list[str] = []
    rig.hub.on_commit(Priority.NORMAL, lambda: called.append("nothing yet"))
    rig.put(block, 1, 1)
    rig.put(block, 2, 2)
    rig.put(other, 1, 1)
    rig.hub.on_commit(Priority.NORMAL, lambda: called.append("normal"))
    rig.journal.receipts[0].commit()
    rig.journal.receipts[2].commit()
    assert called == ["nothing yet"]
    rig.journal.receipts[1].commit()
    assert called == ["nothing yet", "normal"]


def test_expressions_run_before_reporting_and_keep_state_across_a_reload() -> None:
    block_layout = layout(count=1)
    [point] = block_layout.points

    def block(source: str) -> BlockExpressions:
        expression = compile_expression(source, value=Kind_.INT)
        return BlockExpressions(block_layout, {"t0": TagExpression(point, ValueType.INT, expression)})

    rig = Rig(stream("a", block_layout), layouts=(block_layout,))
    rig.hub._convert({block_layout: block("value - prev")})
    rig.put(block_layout, 10)
    rig.put(block_layout, 17)
    rig.hub._convert({block_layout: block("value - prev")})
    rig.put(block_layout, 30)
    rig.put(block_layout, 43)  # 13 again: nothing to report
    assert [batch.values for _, _, batch in rig.journal.records] == [(None,), (7,), (13,)]
    rig.hub._convert({block_layout: block("prev - value")})
    rig.put(block_layout, 50)
    assert rig.journal.records[-1][2].values == (None,)
    rig.hub._convert({})
    rig.put(block_layout, 51)
    assert rig.journal.records[-1][2].values == (51,)


def test_stream_without_a_lane_is_delivered_but_not_numbered_or_stored() -> None:
    block = layout(count=1)
    live = Stream(name="live", policy=ReportPolicy(heartbeat_ns=60 * S), lane=None, columns={block: (0,)})
    rig = Rig(live, stream("a", block), layouts=(block,))
    rig.put(block, 1)
    rig.put(block, 1)
    rig.run_until(rig.clock.now_ns + 70 * S)
    assert [record[1] for record in rig.journal.records] == ["a"]
    assert rig.box.offered == [(0, 0), (7, 1), (0, 0)]


def test_values_that_a_stream_may_have_lost_are_republished() -> None:
    """Scans are republished as last read, and events each with their own timestamp."""
    scanned, evented = layout("d"), layout("e", count=3)
    rig = Rig(stream("a", scanned), stream("a", evented), stream("b", scanned), layouts=(scanned, evented))
    rig.put(scanned, 1, 2)
    rig.put(scanned, 1, 3)
    for column, value in ((0, 5), (2, 7)):
        rig.clock.now_ns += S
        event = Batch(
            layout=evented, values=(value,), columns=(column,), kind=BatchKind.EVENT,
            received_ns=rig.clock.now_ns, quality=q.UNCERTAIN,
        )  # fmt: skip
        rig.hub.put(event)
    before = len(rig.journal.records)
    for block in (scanned, evented):
        rig.hub.resend(stream("a", block))
    records = [
        (name, batch.layout.device, batch.columns, batch.values, batch.received_ns // S, batch.kind)
        for _, name, batch in rig.journal.records[before:]
    ]
    expected = [
        ("a", "d", None, (1, 3), 100, BatchKind.SNAPSHOT),
        ("a", "e", (0,), (5,), 101, BatchKind.SNAPSHOT),
        ("a", "e", (2,), (7,), 102, BatchKind.SNAPSHOT),
    ]
    assert records == expected * 2
    assert rig.journal.records[-1][2].quality_column() == (q.UNCERTAIN,)
    rig.put(scanned, 1, 3)
    assert len(rig.journal.records) == before + len(records)


def test_historical_values_are_reported_but_do_not_update_the_image() -> None:
    block = layout()
    rig = Rig(stream("a", block), layouts=(block,))
    rig.put(block, 5, 5)
    past = Batch(layout=block, values=(3, 3), received_ns=1, kind=BatchKind.EVENT, cause=BatchCause.HISTORY)
    rig.hub.put(past)
    assert [record[2].values for record in rig.journal.records] == [(5, 5), (3, 3)]
    reading = rig.hub.image.find("d", "t0")
    assert reading is not None
    assert reading.value == 5
