"""A run never ends before its own last reading, although the clock was set just before the stop."""

from __future__ import annotations

from gateway.core.history import RunningEpoch, consumption_query
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, layout
from tests.pipeline.journal.historian_model import complete_page


def test_a_clock_that_has_drifted_within_a_slab_does_not_backdate_the_last_reading():
    """The rises of a slab have one clock offset, so the last reading's monotonic time seems too late."""
    site, meter = CompactingJournal(), layout("flat", ("energy",), "kWh")
    start_ns = site.clock.wall_ns()
    for hour in range(8):
        site.wait(HOUR_NS)
        site.clock.now_wall_ns += 100_000_000
        site.put(meter, [8000.0 + hour])
    read_ns = site.clock.wall_ns()
    site.seal()
    site.clock.now_wall_ns += 5 * HOUR_NS
    site.restart(HOUR_NS)
    site.seal()
    site.compact()
    query = consumption_query(["flat/energy"], [start_ns, site.clock.wall_ns()])
    now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    [period] = complete_page(site.journal.historian().query(query, now)).consumption["flat/energy"]
    assert (period.amount, period.last.time_ns) == (7, read_ns)
