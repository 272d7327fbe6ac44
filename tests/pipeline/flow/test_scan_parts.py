"""A scan in parts gives the same reports, rows and results as a whole one, with each value's own time."""

from __future__ import annotations

import random

import msgspec
import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, ScanPart
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.calculated.resettable_counters import CounterBlock, ResettableCounters
from gateway.pipeline.flow.reporting.downsampling import Downsampler
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.values.staleness import Staleness
from tests.pipeline.flow.hub_rig import Rig, S, stream
from tests.pipeline.plan.virtual_rig import ConfiguredHub, wait
from tests.pipeline.windows.window_rig import WindowPlant
from tests.support.seeds import seeds

POINTS = [Point(device="d", tag=f"t{n}", type=ValueType.INT, deadband=n % 2 * 2) for n in range(4)]
LAYOUT = Layout(device="d", scan="s", points=POINTS)
STALE = q.UNCERTAIN | q.STALE


def rig_with(columns=(0, 1, 2, 3), **policy):
    selected = msgspec.structs.replace(stream("s", LAYOUT, **policy), columns={LAYOUT: columns})
    return Rig(selected, layouts=(LAYOUT,))


def put(rig, part, values, *, layout=LAYOUT, quality=q.GOOD):
    """Put a part, given by column, and let a second pass."""
    now = {"received_ns": rig.clock.now_ns, "monotonic_ns": rig.clock.now_ns}
    rows = {"columns": tuple(values), "values": tuple(values.values()), "quality": quality}
    rig.hub.put(Batch(layout=layout, part=part, **rows, **now))
    wait(rig, 1)


def reports(rig, tag):
    return [
        (batch.received_ns // S, value, quality)
        for _, _, batch in rig.journal.records
        for point, value, quality, _ in batch.rows()
        if point.tag == tag
    ]


def rows(rig):
    return [(batch.received_ns // S, batch.values) for _, _, batch in rig.journal.records]


@pytest.mark.parametrize("on", ReportOn)
@pytest.mark.parametrize("min_ns", [0, 7 * S // 2])
@pytest.mark.parametrize("columns", [(0, 1, 2, 3), (1, 2)])
@seeds(2, of=20)
def test_each_tag_is_reported_as_if_it_were_scanned_alone(seed, on, min_ns, columns):
    chance = random.Random(seed)
    rig = rig_with(columns, on=on, min_ns=min_ns)
    alone = {column: rig_with((column,), on=on, min_ns=min_ns) for column in columns}
    for step in range(100):
        read = {column: chance.randrange(6) for column in chance.sample(range(4), chance.randint(1, 4))}
        quality = chance.choice([q.GOOD] * 5 + [q.UNCERTAIN])
        if len(read) == 4 and not (on is ReportOn.SCAN and min_ns):
            rig.put(LAYOUT, *[read[column] for column in range(4)], quality=quality)
            wait(rig, 1)
        else:
            put(rig, chance.choice(list(ScanPart)) if step else ScanPart.MORE, read, quality=quality)
        for column, other in alone.items():
            if column in read:
                other.put(LAYOUT, *[read[column]] * 4, quality=quality)
            wait(other, 1)
    for column in range(4):
        assert reports(rig, f"t{column}") == (reports(alone[column], f"t{column}") if column in alone else [])


@pytest.mark.parametrize("on", [ReportOn.CHANGE, ReportOn.BEND])
def test_heartbeats_keep_each_time_and_omit_unread_tags(on):
    rig = rig_with(on=on, heartbeat_ns=10 * S)
    put(rig, ScanPart.MORE, {0: 1})
    put(rig, ScanPart.MORE, {1: 2})
    wait(rig, 12)
    assert rows(rig) == [(100, (1,)), (101, (2,))] * 2


def test_a_table_gets_one_row_for_each_scan_at_the_time_of_its_first_value():
    rig = Rig(layouts=(LAYOUT,))
    rig.hub.put(Batch(layout=LAYOUT, part=ScanPart.MORE, columns=(1, 2), values=(0, 0), received_ns=0))
    table = stream("s", LAYOUT, on=ReportOn.SCAN, is_row=True)
    rig.connect(msgspec.structs.replace(table, columns={LAYOUT: (1, 2, 3)}), layouts=(LAYOUT,))
    put(rig, ScanPart.LAST, {3: 0})  # the rule was added during this scan
    put(rig, ScanPart.MORE, {1: 9})  # this scan is abandoned
    put(rig, ScanPart.MORE, {0: 1})
    put(rig, ScanPart.MORE, {2: 3, 1: 2})
    put(rig, ScanPart.NAMED, {1: 7})
    put(rig, ScanPart.MORE, {3: 4})
    put(rig, ScanPart.LAST, {})
    put(rig, ScanPart.MORE, {0: 5, 1: 6})
    put(rig, ScanPart.LAST, {2: None, 3: None}, quality=q.BAD)
    rig.put(LAYOUT, 1, 1, 1, 1)
    assert rows(rig) == [(103, (2, 3, 4)), (107, (6, None, None)), (109, (1, 1, 1))]
    assert rig.journal.records[1][2].quality == (q.GOOD, q.BAD, q.BAD)


def test_a_tag_that_becomes_stale_during_a_scan_adds_no_row():
    rig = rig_with(on=ReportOn.SCAN, is_row=True)
    rig.hub.staleness = Staleness({LAYOUT: 13 * S})
    put(rig, ScanPart.MORE, {0: 1, 1: 2})
    wait(rig, 20)
    rig.hub.each_second()
    assert rig.hub.image.find("d", "t0").quality == STALE
    put(rig, ScanPart.LAST, {2: 3, 3: 4})
    assert rows(rig) == [(100, (1, 2, 3, 4))]


def test_downsampling_omits_no_part_for_ever():
    sampler = Downsampler(2)
    parts = [Batch(layout=LAYOUT, columns=(n % 2,), values=(n,), received_ns=n) for n in range(40)]
    kept = [part.columns for part in parts if sampler.keeps(part)]
    assert min(kept.count((0,)), kept.count((1,))) >= 10
    assert len(kept) <= 22


def pump(plant, part, **values):
    layout = plant.layout("pump-1")
    put(plant, part, {layout.index[tag]: value for tag, value in values.items()}, layout=layout)


CALCULATED = (
    "twice: {expr: pump-1/u * 2}",
    "added: {expr: prev + pump-1/u, start: 0}",
    "rest: {expr: twice - pump-1/i}",
)


def test_a_tag_is_calculated_once_in_a_scan_when_its_inputs_have_arrived(tmp_path):
    plant = ConfiguredHub(tmp_path, *CALCULATED)
    for value in (1, 2):
        pump(plant, ScanPart.MORE, u=value)
        pump(plant, ScanPart.MORE, i=2 * value)
        pump(plant, ScanPart.LAST, on=True)
    assert reports(plant, "twice") == [(100, 2, 0), (103, 4, 0)]
    assert reports(plant, "added") == [(100, 1, 0), (103, 3, 0)]
    assert reports(plant, "rest") == [(101, 0, 0)]  # never from two different scans
    pump(plant, ScanPart.NAMED, i=1)
    assert (plant.current("hall/rest"), plant.current("hall/added")) == ((3, 0), (3, 0))
    pump(plant, ScanPart.MORE, u=5)
    plant.read("pump-1", 5, 1, True)
    assert plant.current("hall/rest") == (9, 0)


def test_calculated_tags_make_one_row_for_each_scan(tmp_path):
    plant = ConfiguredHub(tmp_path, *CALCULATED)
    policy = ReportPolicy(on=ReportOn.SCAN, is_row=True)
    table = msgspec.structs.replace(stream("table", plant.layout("hall")), policy=policy)
    plant.connect(table, layouts=tuple(plant.compiled.layouts))
    for value in (1, 2):
        pump(plant, ScanPart.MORE, u=value)
        pump(plant, ScanPart.NAMED, i=9)
        pump(plant, ScanPart.MORE, i=2 * value, on=True)
        pump(plant, ScanPart.LAST)
    assert [sorted(values) for _, values in rows(plant)] == [[0, 1, 2], [0, 3, 4]]


def test_named_reads_do_not_keep_other_inputs_fresh(tmp_path):
    plant = WindowPlant(tmp_path, "twice: {expr: pump-1/u * 2}", "peak: {expr: max(pump-1/u), every: 1m}")
    plant.watch()
    plant.hub.staleness = Staleness({plant.layout("pump-1"): 11 * S})
    plant.run(30, 7, 0, False)
    for _ in range(55):
        pump(plant, ScanPart.NAMED, i=1)
        plant.hub.each_second()
    assert plant.current("hall/twice") == (14, STALE)
    assert plant.published("peak")[-1] == (7, q.UNCERTAIN | q.PARTIAL, 120 * S)
    pump(plant, ScanPart.MORE, u=7)
    assert plant.current("hall/twice") == (14, q.GOOD)


def test_a_window_counts_each_reading_once(tmp_path):
    plant = WindowPlant(
        tmp_path, "n: {expr: count(pump-1/u), every: 1m}", "mean: {expr: mean(pump-1/i), every: 1m}"
    )
    plant.watch()
    for number in range(45):
        pump(plant, ScanPart.MORE, u=1)
        pump(plant, ScanPart.LAST, i=number % 2, on=True)
    assert plant.published("n")[-1] == (30, q.GOOD, 120 * S)
    assert plant.published("mean")[-1] == (0.5, q.GOOD, 120 * S)


def test_a_named_read_interrupts_whole_scans_only_with_a_new_quality():
    rig = rig_with(on=ReportOn.SCAN, keeps_scans_whole=True)
    rig.put(LAYOUT, 1, 2, 3, 4)
    put(rig, ScanPart.NAMED, {1: 7})
    put(rig, ScanPart.NAMED, {1: None}, quality=q.BAD)
    put(rig, ScanPart.NAMED, {1: 8})
    assert [values for _, values in rows(rig)] == [(1, 2, 3, 4), (None,), (8,)]


def test_dt_excludes_stale_time_while_other_tags_are_read(tmp_path):
    plant = ConfiguredHub(tmp_path, "energy: {expr: prev + pump-1/u * dt, start: 0}")
    plant.hub.staleness = Staleness({plant.layout("pump-1"): 11 * S})
    for _ in range(2):
        pump(plant, ScanPart.MORE, u=1)
        pump(plant, ScanPart.LAST, i=1, on=True)
    for _ in range(100):
        pump(plant, ScanPart.NAMED, i=1)
        plant.hub.each_second()
    pump(plant, ScanPart.MORE, u=1)
    energy, quality = plant.current("hall/energy")
    assert (energy, quality) == (2, q.UNCERTAIN | q.PARTIAL)


def test_resettable_counters_make_one_row_for_each_scan():
    points = [Point(device="c", tag=f"t{n}", type=ValueType.INT) for n in range(2)]
    counted = Layout(device="c", scan="s", points=points)
    rig = Rig(stream("s", counted, on=ReportOn.SCAN, is_row=True), layouts=(LAYOUT, counted))
    rig.hub.derived.replace_counters(ResettableCounters([CounterBlock(counted, LAYOUT, (0, 1), (0, 0))]))
    for value in (1, 2):
        put(rig, ScanPart.MORE, {0: value})
        put(rig, ScanPart.MORE, {1: value})
        put(rig, ScanPart.LAST, {2: 0, 3: None}, quality=(q.GOOD, q.BAD))
    assert rows(rig) == [(100, (1, 1)), (103, (2, 2))]
