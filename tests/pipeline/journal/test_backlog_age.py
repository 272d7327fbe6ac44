"""The age of a backlog is accurate to the second, although marks are a minute apart."""

from __future__ import annotations

from gateway.pipeline.journal.bounds import ARRIVALS_MAX, Arrivals
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import SECOND_NS, Bench


def test_age_is_that_of_the_oldest_unacknowledged_record() -> None:
    bench = Bench(FaultyFileSystem(), settings=JournalSettings())
    cursor = bench.cursor()

    def age_s() -> float:
        return bench.journal.stats().lanes[0].cursors[0].oldest_age_ns / SECOND_NS

    for second in range(1, 76):
        bench.put()
        bench.clock.now_ns += SECOND_NS
        bench.journal.maintain()
        assert second - 1 <= age_s() <= second
    cursor.acknowledge(cursor.low, (bench.journal.epoch, 30))
    assert 44 <= age_s() <= 45
    cursor.acknowledge(cursor.low, (bench.journal.epoch, 75))
    assert age_s() == 0


def test_long_backlog_keeps_few_samples_and_never_overestimates_its_age() -> None:
    arrivals = Arrivals()
    for seq in range(1, 2001):
        arrivals.add((1, seq), seq, low=(1, 0))
    times = [arrivals.after((1, seq)) for seq in range(2000)]
    assert times[0] == 1
    assert all(time is not None and time > seq for seq, time in enumerate(times))
    assert len(set(times)) <= ARRIVALS_MAX
