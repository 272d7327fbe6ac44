"""Counters that restart with each day, on a real journal: an outage loses no day, whatever the range."""

from __future__ import annotations

import random
from itertools import pairwise

import pytest

from gateway.core.consumption import Doubt
from gateway.core.history import RunningEpoch, consumption_query
from gateway.core.quality import BAD, COMM_LOST, GOOD
from tests.core.generated_meter import generate_cycles
from tests.pipeline.journal.columnar.compacting import DAY_NS, HOUR_NS, START_NS, CompactingJournal, layout
from tests.pipeline.journal.historian_model import complete_page


def record(readings):
    """Return a journal with a reading of each tag in the middle of each hour. None is an outage."""
    site, block = CompactingJournal(), layout("line", tuple(readings))
    site.wait(HOUR_NS // 2)
    for hour, values in enumerate(zip(*readings.values(), strict=True)):
        site.put(
            block, values, quality=tuple([BAD | COMM_LOST if value is None else GOOD for value in values])
        )
        site.wait(HOUR_NS)
        if hour % 4 == 3:
            site.seal()
    site.journal.commit()
    return site


def consumption(site, tag, boundaries_ns):
    query = consumption_query([f"line/{tag}"], boundaries_ns)
    now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    return complete_page(site.journal.historian().query(query, now)).consumption[f"line/{tag}"]


@pytest.mark.parametrize("is_compacted", [False, True])
def test_each_day_counts_in_any_range(is_compacted):
    rng = random.Random(1)
    days = {f"parts-{number}": generate_cycles(rng, 24, count=5) for number in range(8)}
    site = record({tag: [value for day in cycles for value in day.readings] for tag, cycles in days.items()})
    if is_compacted:
        site.compact()
    days_ns = range(START_NS, START_NS + 6 * DAY_NS, DAY_NS)
    for tag, cycles in days.items():
        alone = [consumption(site, tag, ends)[0] for ends in pairwise(days_ns)]
        for periods in (consumption(site, tag, list(days_ns)), alone):
            assert [period.amount for period in periods] == pytest.approx([day.total for day in cycles]), tag


@pytest.mark.parametrize(("level", "doubt"), [(0, Doubt.JUMP), (9_000_000, None)])
def test_a_brief_dropout_is_exact_only_if_the_meter_cannot_have_counted_its_way_back(level, doubt):
    """The meter counts for 16 hours, and drops out in the idle time afterwards."""
    total = level + 16_000.0
    site = record(
        {"parts": [*(level + 1000.0 * hour for hour in range(16)), *[total] * 13, 0.0, total, total]}
    )
    [period] = consumption(site, "parts", [START_NS + 28 * HOUR_NS, START_NS + 31 * HOUR_NS])
    assert (period.amount, period.doubt) == (0, doubt)
