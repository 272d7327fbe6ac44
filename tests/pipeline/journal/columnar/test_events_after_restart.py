"""An event that is dated before a restart does not hold where the earlier run has a value."""

from __future__ import annotations

import random

import msgspec
import pytest

from gateway.core.aggregates.time_functions import FunctionCall
from gateway.core.batch import BatchCause, BatchKind
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.journal.columnar import file_writer
from tests.pipeline.journal.columnar.compacting import HOUR_NS, LIMITS, START_NS, CompactingJournal, layout
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

TANK = layout("tank", ("level",))
SILO = layout("silo", ("level",))


def record(cause, hours, *, is_lost=False, is_sealed=True):
    """Record 20 in hours 1 to 3, stay off in hour 4, and then receive events of 5. Hour 6 has 30."""
    site = CompactingJournal(limits=msgspec.structs.replace(LIMITS, aggregates_keep_ns=10 * LIMITS.keep_ns))
    site.wait(HOUR_NS)
    site.put(TANK, [20.0])
    site.wait(HOUR_NS)
    if is_lost:
        site.put(TANK, [None], quality=BAD | COMM_LOST)
    site.wait(2 * HOUR_NS)
    if is_sealed:
        site.seal()
    site.restart(HOUR_NS)
    for hour in hours:
        site.put(
            TANK, [5.0], source_time_ns=START_NS + int(hour * HOUR_NS), cause=cause, kind=BatchKind.EVENT
        )
        site.wait(1)
    if is_sealed:
        site.seal()
    site.wait(HOUR_NS - len(hours))
    site.put(TANK, [30.0])
    site.wait(HOUR_NS)
    site.seal()
    return site


def hourly(site, first=0, stop=7, **more):
    from_ns, to_ns = START_NS + first * HOUR_NS, START_NS + stop * HOUR_NS
    return site.rows(from_ns=from_ns, to_ns=to_ns, every_ns=HOUR_NS, **more)


@pytest.mark.diagonal
@pytest.mark.parametrize("is_sealed", [False, True])
@pytest.mark.parametrize("hours", [[0], [1], [2], [n / 8 for n in range(30)]])
@pytest.mark.parametrize("cause", [BatchCause.EVENT, BatchCause.HISTORY])
def test_the_earlier_run_keeps_its_mean_in_any_range_page_and_stage(cause, hours, is_sealed, monkeypatch):
    monkeypatch.setattr(file_writer, "OUTLINE_SHARE_MAX", 2)
    site = record(cause, hours, is_sealed=is_sealed)
    means = [None, 20, 20, 20, 5 if cause is BatchCause.HISTORY else None, 5, 30]
    expected = [(START_NS + hour * HOUR_NS, mean, HOUR_NS) for hour, mean in enumerate(means)]
    for wait_ns in (0, 0, LIMITS.keep_ns + HOUR_NS):
        site.wait(wait_ns)
        if wait_ns:
            site.compact()
        for first in range(7):
            for limit in (1, 100):
                rows = hourly(site, first, limit=limit, may_widen_spans=True)
                actual = [(row.start_ns, row.mean, row.good_ns) for row in rows if row.good_ns]
                assert actual == [row for row in expected[first:] if row[1]], (first, limit)
        assert sum(row.count for row in hourly(site, may_widen_spans=True)) == len(hours) + 2
        site.compact()


@pytest.mark.parametrize("cause", [BatchCause.EVENT, BatchCause.HISTORY])
def test_events_fill_an_outage_that_began_before_the_restart(cause):
    site = record(cause, [0, 2, 3], is_lost=True)
    for _ in range(2):
        for first in range(7):
            assert [row.mean for row in hourly(site, first)] == [None, 20, 5, 5, 5, 5, 30][first:]
        site.compact()


def test_an_older_event_does_not_add_to_a_counter_in_the_earlier_run():
    rows = hourly(record(BatchCause.EVENT, [0]), functions=(FunctionCall("delta"),))
    assert [row.consumption.amount for row in rows[1:4]] == [0, 0, 0]


@seeds(4, of=12)
def test_no_range_changes_a_span_before_or_after_compaction(seed):
    chance, site, hours = random.Random(seed), CompactingJournal(), 14
    for hour in range(hours):
        block, move = chance.choice([TANK, TANK, SILO]), chance.choice(["scan", "lost", "event", "restart"])
        if move == "scan":
            site.put(block, [float(hour)])
        elif move == "lost":
            site.put(block, [None], quality=BAD | COMM_LOST)
        elif move == "event":
            time_ns = START_NS + (hour - chance.randrange(8)) * HOUR_NS
            site.put(
                block, [float(hour)], source_time_ns=time_ns, cause=BatchCause.EVENT, kind=BatchKind.EVENT
            )
        if chance.random() < 0.7:
            site.seal()
        (site.restart if move == "restart" else site.wait)(HOUR_NS)
    site.seal()

    def spans(first, stop):
        rows = [row for row in hourly(site, first, stop) if row.good_ns]
        return [((row.start_ns - START_NS) // HOUR_NS, row.point.name, row.mean, row.good) for row in rows]

    whole = spans(-8, hours)
    for stage in ("rows", "columns"):
        for first in range(hours):
            stop = min(hours, first + chance.choice([1, 3, hours]))
            assert spans(first, stop) == [row for row in whole if first <= row[0] < stop], (
                stage,
                first,
                stop,
            )
        site.compact()
