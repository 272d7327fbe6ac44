"""The hub: one sequence for everything, reports that survive a reload, timers, storage that pushes back."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from hypothesis import given
from hypothesis import strategies as st

from gateway.core import quality as q
from gateway.core.batch import Batch, Cause, Kind
from gateway.core.point import Priority, ValueType
from gateway.pipeline.flow.expressions import BlockExpressions, TagExpression
from gateway.pipeline.flow.hub import Stream
from gateway.pipeline.flow.report import ReportPolicy
from gateway.pipeline.translate.expression import Kind as Kind_
from gateway.pipeline.translate.expression import compile_expression
from tests.pipeline.flow.hub_rig import MS, Rig, S, layout, stream


@given(
    puts=st.lists(st.tuples(st.integers(0, 2), st.integers(0, 3), st.integers(0, 400)), max_size=40),
    reload_after=st.integers(0, 40),
)
def test_numbers_rise_by_one_and_are_never_used_twice(
    puts: list[tuple[int, int, int]], reload_after: int
) -> None:
    """Over streams, lanes, timers, events and a reload; the journal and the windows get the same ones."""
    places = tuple(layout(f"d{n}") for n in range(3))
    streams = [
        stream("a", places[0], min_ns=100 * MS, heartbeat_ns=300 * MS),
        stream("b", places[0], lane=Priority.ALARM),
        stream("c", places[1], heartbeat_ns=200 * MS),
        stream("d", places[2]),
    ]
    rig = Rig(*streams, layouts=places)
    for number, (place, value, wait_ms) in enumerate(puts):
        if number == reload_after:
            rig.connect(*reversed(streams), layouts=places)
        kind = Kind.EVENT if value == 3 else Kind.SCAN
        rig.put(places[place], value, value, kind=kind)
        rig.run_until(rig.clock.now_ns + wait_ms * MS)
    numbered = [(record[2].epoch, record[2].seq) for record in rig.paper.records]
    assert numbered == [(7, seq) for seq in range(1, len(numbered) + 1)]
    assert rig.box.offered == numbered
    assert rig.hub.position == (7, len(numbered))
    assert rig.hub.counters.records == len(numbered)


@given(
    scans=st.lists(st.tuples(st.integers(0, 2), st.integers(0, 3)), max_size=20),
    cuts=st.lists(st.integers(0, 20), max_size=4),
)
def test_what_comes_together_is_reported_as_if_it_came_alone(
    scans: list[tuple[int, int]], cuts: list[int]
) -> None:
    places = tuple(layout(f"d{n}") for n in range(3))
    streams = [stream("a", places[0]), stream("b", places[0], lane=Priority.ALARM), stream("c", places[1])]
    alone, together = Rig(*streams, layouts=places), Rig(*streams, layouts=places)
    batches = [(places[place], (value, 1)) for place, value in scans]
    for where, values in batches:
        alone.put(where, *values)
    now_ns = together.clock.now_ns
    for begin, end in itertools.pairwise(sorted({0, *cuts, len(batches)})):
        together.hub.put_all(
            [
                Batch(layout=where, values=values, received_ns=now_ns, monotonic_ns=now_ns)
                for where, values in batches[begin:end]
            ]
        )
    assert sorted(together.paper.records, key=lambda record: record[2].seq) == alone.paper.records
    assert together.box.offered == alone.box.offered
    assert together.hub.position == alone.hub.position


def test_several_scans_cost_the_journal_one_call_for_each_lane() -> None:
    places = tuple(layout(f"d{n}") for n in range(5))
    rig = Rig(
        *[stream("a", where) for where in places], stream("b", places[0], lane=Priority.ALARM), layouts=places
    )
    committed: list[str] = []
    rig.hub.put_all([Batch(layout=where, values=(1, 2), received_ns=1, monotonic_ns=1) for where in places])
    assert len(rig.paper.records) == 6
    assert len(rig.paper.receipts) == 2
    rig.hub.on_commit(Priority.NORMAL, lambda: committed.append("normal"))
    for receipt in rig.paper.receipts:
        assert not committed
        receipt.commit()
        if rig.paper.receipts[0] is receipt:
            break
    assert committed == ["normal"]


def test_what_comes_together_is_committed_once_the_journal_has_written_it() -> None:
    where, committed = layout(count=1), list[str]()
    rig = Rig(stream("a", where), layouts=(where,))

    def scans() -> Iterator[Batch]:
        yield Batch(layout=where, values=(1,), received_ns=1, monotonic_ns=1)
        rig.hub.on_commit(Priority.NORMAL, lambda: committed.append("the first"))
        yield Batch(layout=where, values=(2,), received_ns=2, monotonic_ns=2)

    rig.hub.put_all(scans())
    assert not committed
    rig.paper.receipts[-1].commit()
    assert committed == ["the first"]


def test_a_held_change_and_a_heartbeat_go_out_when_their_time_has_come() -> None:
    where = layout(count=1)
    rig = Rig(stream("a", where, min_ns=10 * S, heartbeat_ns=60 * S), layouts=(where,))
    rig.put(where, 1)
    rig.run_until(104 * S)
    rig.put(where, 2)
    rig.run_until(300 * S)
    assert [record[2].values for record in rig.paper.records] == [
        (1,),
        *[(2,)] * 4,
    ]


def test_timers_cost_no_more_memory_and_no_more_looks_than_there_are_deadlines() -> None:
    """A change held back each time, below a heartbeat far away."""
    where = layout(count=1)
    rig = Rig(stream("a", where, min_ns=100 * MS, heartbeat_ns=60 * S), layouts=(where,))
    for number in range(5000):
        rig.put(where, number)
        rig.run_until(rig.clock.now_ns + 50 * MS)
        assert len(rig.hub._heap) <= 3
    assert rig.looks <= 2 * len(rig.paper.records)
    assert len(rig.paper.records) >= 2400


def test_reports_of_rules_that_stay_survive_a_reload_and_others_begin_anew() -> None:
    where, other = layout("d"), layout("e")
    stays, changes = stream("stays", where, heartbeat_ns=60 * S), stream("changes", other)
    rig = Rig(stays, changes, layouts=(where, other))
    rig.put(where, 1, 1)
    rig.put(other, 1, 1)
    before = len(rig.paper.records)
    rig.clock.now_ns += 10 * S
    after = (stream("stays", where, heartbeat_ns=60 * S), stream("changes", other, min_ns=S))
    rig.connect(*after, layouts=(where, other))
    rig.put(where, 1, 1)
    rig.put(other, 1, 1)
    assert [record[1] for record in rig.paper.records[before:]] == ["changes"]
    reading = rig.hub.image.find("d", "t0")
    assert reading is not None
    assert reading.value == 1
    rig.run_until(161 * S)
    assert [record[1] for record in rig.paper.records[before + 1 :]] == ["stays"]  # its heartbeat, at 60 s


def test_a_held_change_survives_a_reload() -> None:
    where = layout(count=1)
    rig = Rig(stream("a", where, min_ns=10 * S), layouts=(where,))
    rig.put(where, 1)
    rig.put(where, 2)
    rig.connect(stream("a", where, min_ns=10 * S), layouts=(where,))
    rig.run_until(120 * S)
    assert [record[2].values for record in rig.paper.records] == [(1,), (2,)]


def test_timers_wait_while_storage_pushes_back_and_nothing_is_forgotten() -> None:
    where = layout(count=1)
    rig = Rig(stream("a", where, min_ns=S, heartbeat_ns=10 * S), layouts=(where,))
    rig.put(where, 1)
    rig.put(where, 2)
    rig.paper.blocked = True
    rig.run_until(150 * S)
    assert len(rig.paper.records) == 1
    assert rig.looks <= 60  # each second, not all the time
    assert rig.hub.is_blocked()
    rig.paper.blocked = False
    rig.run_until(152 * S)
    assert [record[2].values for record in rig.paper.records] == [(1,), (2,)]
    rig.run_until(165 * S)
    assert len(rig.paper.records) == 3


def test_the_image_shows_what_was_put_also_where_nothing_is_reported() -> None:
    where = layout()
    rig = Rig(layouts=(where,))
    receipt = rig.put(where, None, 5, quality=(q.BAD | q.COMM_LOST, q.GOOD))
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
    where = layout()
    rig = Rig(stream("a", where), stream("b", where, lane=Priority.ALARM), layouts=(where,))
    receipt = rig.put(where, 1, 2)
    called: list[int] = []
    receipt.on_commit(lambda: called.append(1))
    rig.paper.receipts[1].commit()
    assert (receipt.is_committed(), called) == (False, [])
    rig.paper.receipts[0].commit()
    assert (receipt.is_committed(), called) == (True, [1])


def test_on_commit_waits_for_the_newest_record_of_its_lane() -> None:
    where, other = layout("d"), layout("e")
    rig = Rig(stream("a", where), stream("b", other, lane=Priority.ALARM), layouts=(where, other))
    called: list[str] = []
    rig.hub.on_commit(Priority.NORMAL, lambda: called.append("nothing yet"))
    rig.put(where, 1, 1)
    rig.put(where, 2, 2)
    rig.put(other, 1, 1)
    rig.hub.on_commit(Priority.NORMAL, lambda: called.append("normal"))
    rig.paper.receipts[0].commit()
    rig.paper.receipts[2].commit()
    assert called == ["nothing yet"]
    rig.paper.receipts[1].commit()
    assert called == ["nothing yet", "normal"]


def test_expressions_come_before_the_report_and_what_stays_remembers_across_a_reload() -> None:
    where = layout(count=1)
    [point] = where.points

    def block(source: str) -> BlockExpressions:
        expression = compile_expression(source, value=Kind_.INT)
        return BlockExpressions(where, {"t0": TagExpression(point, ValueType.INT, expression)})

    rig = Rig(stream("a", where), layouts=(where,))
    rig.hub.calculate({where: block("value - prev")})
    rig.put(where, 10)
    rig.put(where, 17)
    rig.hub.calculate({where: block("value - prev")})
    rig.put(where, 30)
    rig.put(where, 43)  # 13 again: nothing to report
    assert [batch.values for _, _, batch in rig.paper.records] == [(None,), (7,), (13,)]
    rig.hub.calculate({where: block("prev - value")})
    rig.put(where, 50)
    assert rig.paper.records[-1][2].values == (None,)
    rig.hub.calculate({})
    rig.put(where, 51)
    assert rig.paper.records[-1][2].values == (51,)


def test_a_stream_without_a_lane_is_told_and_neither_numbered_nor_kept() -> None:
    where = layout(count=1)
    live = Stream(name="live", policy=ReportPolicy(heartbeat_ns=60 * S), lane=None, columns={where: (0,)})
    rig = Rig(live, stream("a", where), layouts=(where,))
    rig.put(where, 1)
    rig.put(where, 1)
    rig.run_until(rig.clock.now_ns + 70 * S)
    assert [record[1] for record in rig.paper.records] == ["a"]
    assert rig.box.offered == [(0, 0), (7, 1), (0, 0)]


def test_what_a_stream_may_have_lost_is_told_again() -> None:
    """Scans as they were read last; of what comes as events each with its own time."""
    scanned, told = layout("d"), layout("e", count=3)
    rig = Rig(stream("a", scanned), stream("a", told), stream("b", scanned), layouts=(scanned, told))
    rig.put(scanned, 1, 2)
    rig.put(scanned, 1, 3)
    for column, value in ((0, 5), (2, 7)):
        rig.clock.now_ns += S
        event = Batch(
            layout=told, values=(value,), columns=(column,), kind=Kind.EVENT, received_ns=rig.clock.now_ns,
            quality=q.UNCERTAIN,
        )  # fmt: skip
        rig.hub.put(event)
    before = len(rig.paper.records)
    for where in (scanned, told):
        rig.hub.tell_again(stream("a", where))
    found = [
        (name, batch.layout.device, batch.columns, batch.values, batch.received_ns // S, batch.kind)
        for _, name, batch in rig.paper.records[before:]
    ]
    again = [
        ("a", "d", None, (1, 3), 100, Kind.SNAPSHOT),
        ("a", "e", (0,), (5,), 101, Kind.SNAPSHOT),
        ("a", "e", (2,), (7,), 102, Kind.SNAPSHOT),
    ]
    assert found == again * 2
    assert rig.paper.records[-1][2].quality_column() == (q.UNCERTAIN,)
    rig.put(scanned, 1, 3)
    assert len(rig.paper.records) == before + len(found)


def test_what_a_device_recorded_is_reported_and_not_shown() -> None:
    where = layout()
    rig = Rig(stream("a", where), layouts=(where,))
    rig.put(where, 5, 5)
    past = Batch(layout=where, values=(3, 3), received_ns=1, kind=Kind.EVENT, cause=Cause.HISTORY)
    rig.hub.put(past)
    assert [record[2].values for record in rig.paper.records] == [(5, 5), (3, 3)]
    found = rig.hub.image.find("d", "t0")
    assert found is not None
    assert found.value == 5
