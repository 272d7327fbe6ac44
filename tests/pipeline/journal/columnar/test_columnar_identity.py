"""Every query gives exactly the same rows before and after each step of compaction."""

from __future__ import annotations

import random

import msgspec
import pytest

from gateway.cli.journal import as_object
from gateway.core.aggregates.time_functions import FunctionCall
from gateway.core.history import RunningEpoch
from gateway.pipeline.journal import segment_index
from gateway.pipeline.journal.columnar import file_writer, policy, records, scan, transposition
from gateway.pipeline.journal.inspection import inspect_journal
from gateway.pipeline.journal.segment_index import Stage
from tests.pipeline.journal.columnar.compacting import (
    HOUR_NS,
    LIMITS,
    PUMP,
    SECOND_NS,
    START_NS,
    CompactingJournal,
    exactly,
    layout,
    record_plant,
)
from tests.pipeline.journal.support import JOURNAL_DIR

pytestmark = pytest.mark.slow

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 60))]
JUMPING_SEED = 17  # its last query is for the `delta` of a reading that keeps jumping


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    """Scale the limits down, so that a small history has several chunks, blocks, slabs and windows."""
    monkeypatch.setattr(segment_index, "CHUNK_BYTES", 6000)
    monkeypatch.setattr(file_writer, "BLOCK_BYTES", 600)
    monkeypatch.setattr(file_writer, "OUTLINE_SHARE_MAX", 0.9)
    monkeypatch.setattr(scan, "WINDOW_SAMPLES", 700)
    monkeypatch.setattr(transposition, "MEMORY_BYTES_MAX", 120_000)
    monkeypatch.setattr(policy, "MERGED_SAMPLES", 1500)


def queries(rng):
    def selection():
        names = set(rng.sample(["level", "count", "running", "noise", "state"], rng.randint(1, 5)))
        return lambda _device, tag: tag in names

    whole = {"from_ns": START_NS - 24 * HOUR_NS, "to_ns": START_NS + 48 * HOUR_NS}
    yield whole
    yield whole | {"every_ns": 2 * HOUR_NS}
    for _ in range(2):
        from_ns = START_NS + rng.randrange(7 * HOUR_NS)
        part = {"from_ns": from_ns, "to_ns": from_ns + rng.randrange(1, 3 * HOUR_NS), "wanted": selection()}
        yield part | {"limit": 170}
        yield part | {"every_ns": rng.choice([60, 433, 1800]) * SECOND_NS, "limit": rng.choice([40, 10_000])}
        yield part | {"every_ns": HOUR_NS, "from_ns": from_ns - from_ns % HOUR_NS}
    yield part | {"every_ns": HOUR_NS, "functions": (FunctionCall.parse("delta"),)}


@pytest.mark.parametrize("seed", SEEDS)
def test_results_are_identical_before_and_after_compaction(seed):
    check_compaction(seed, slice(None))


def test_the_estimate_for_a_reading_that_keeps_jumping_is_identical_after_compaction():
    check_compaction(JUMPING_SEED, slice(-1, None))


def check_compaction(seed, which_queries):
    rng, site = random.Random(seed), CompactingJournal()
    record_plant(site, seed, oddities=rng.choice([0.0, 0.01, 0.05, 0.2]))
    now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    asked = [query | {"now": now} for query in queries(rng)]
    assert len(site.rows(**asked[0])) > 2000
    asked = asked[which_queries]
    before = [exactly(site.rows(**query)) for query in asked]
    for jobs in (2, 1000):
        site.compact(jobs)
        for query, expected in zip(asked, before, strict=True):
            assert exactly(site.rows(**query)) == expected, query
    assert None not in site.stages()[:-1]
    assert not site.journal.stats().quarantined


@pytest.mark.parametrize("seed", SEEDS)
def test_hourly_results_are_identical_after_the_values_have_expired(seed):
    site = CompactingJournal(limits=msgspec.structs.replace(LIMITS, aggregates_keep_ns=10 * LIMITS.keep_ns))
    record_plant(site, seed, oddities=random.Random(seed).choice([0.0, 0.01, 0.05]), without=["clock step"])
    site.wait(LIMITS.keep_ns + HOUR_NS)
    now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    asked = [
        {
            "from_ns": START_NS + first * HOUR_NS,
            "to_ns": START_NS + last * HOUR_NS,
            "every_ns": every * HOUR_NS,
        }
        | {"now": now, "may_widen_spans": True}
        for first, last, every in [(-24, 48, 1), (2, 5, 2)]
    ]
    before = [exactly(site.rows(**query)) for query in asked]
    site.compact()
    assert set(site.stages()[:-1]) == {Stage.AGGREGATES}
    assert [exactly(site.rows(**query)) for query in asked] == before


def test_aggregates_do_not_have_a_unit_that_was_replaced_before_their_range():
    site = CompactingJournal()
    for unit in ("bar", "kPa", "kPa", "kPa"):
        site.put(layout("tank", ("pressure",), unit), [1.0])
        site.wait(SECOND_NS)
    site.seal()
    rows = site.rows(from_ns=START_NS + 2 * SECOND_NS, to_ns=START_NS + 3 * SECOND_NS, every_ns=SECOND_NS)
    assert [row.point.unit for row in rows] == ["kPa"]


def test_journal_dump_is_identical_before_and_after_compaction(monkeypatch):
    monkeypatch.setattr(records, "WINDOW_SAMPLES", 500)
    site = CompactingJournal()
    record_plant(site, 3, oddities=0.2, without=["duplicate", "odd value", "unsynchronised"])

    def dump(after):
        view = next(view for view in inspect_journal(JOURNAL_DIR, site.disk) if view.files)
        return exactly([as_object(view.name, record) for record in view.records(site.disk, after=after)])

    before = dump((0, 0)), dump((1, 50))
    site.compact(3)
    assert site.stages()[0] is not None
    assert len(before[0]) > len(before[1]) > 500
    assert (dump((0, 0)), dump((1, 50))) == before


def test_times_are_corrected_if_the_clock_is_synchronised_after_compaction():
    rows = []
    for is_compacted in (False, True):
        site = CompactingJournal()
        site.clock.is_set = False
        record_plant(site, 1, oddities=0)
        if is_compacted:
            site.compact()
        site.clock.is_set = True
        site.clock.now_wall_ns += 100 * HOUR_NS + 600 * SECOND_NS
        site.journal._anchor()
        site.put(PUMP, [1.0] * 5)
        site.seal()
        query = {"from_ns": START_NS + 100 * HOUR_NS, "to_ns": START_NS + 110 * HOUR_NS}
        rows.append([exactly(site.rows(**query)), exactly(site.rows(**query, every_ns=HOUR_NS))])
    assert len(rows[0][0]) > 2000
    assert rows[0] == rows[1]


@pytest.mark.parametrize("is_clock_set", [True, False])
def test_the_backfill_of_a_window_does_not_count_a_repeated_value(is_clock_set):
    site = CompactingJournal()
    site.clock.is_set = is_clock_set
    site.restart()
    for number in range(300):
        site.wait(SECOND_NS)
        site.put(PUMP, [5.0], columns=(0,), is_repeated=number % 3 > 0)
    site.clock.is_set = True
    site.journal.maintain()
    site.seal()
    site.wait(HOUR_NS)
    query = {"from_ns": START_NS, "to_ns": START_NS + HOUR_NS, "every_ns": HOUR_NS}
    for _ in range(2):
        [row] = site.rows(**query, functions=(FunctionCall("count"),))
        assert (row.count, row.states) == (300, ((100,),))
        site.compact()
    assert None not in site.stages()[:-1]
