"""A process that is held up between reading its two clocks shifts no event within a window."""

import itertools

import pytest

from gateway.core.clock import wall_ns_at
from tests.pipeline.windows.span_rig import S, SpanSite
from tests.support.manual_clock import ManualClock


@pytest.mark.parametrize("held_before", range(6))
def test_the_wall_time_of_a_moment_is_the_same_wherever_the_process_is_held_up(held_before):
    clock, readings = ManualClock(), itertools.count()

    def read(offset_ns):
        clock.advance(0.3 * (next(readings) == held_before))
        return clock.now_ns + offset_ns

    clock.wall_ns, clock.monotonic_ns, moment_ns = lambda: read(7), lambda: read(0), clock.now_ns
    assert wall_ns_at(clock, moment_ns) == moment_ns + 7


def test_slow_work_before_the_end_of_a_span_does_not_shift_the_next_one(tmp_path):
    site = SpanSite(tmp_path, {"a/mean": "expr: mean(energy), every: 10s"})
    site.wait_until(9)
    site.report("a", 9, energy=0)
    site.clock.now_ns += S
    began_ns = site.clock.now_ns
    site.clock.now_ns += S // 2
    site.hub.on_deadline(began_ns)
    site.wait_until(11.6)
    site.report("a", 11.5, energy=100)
    site.wait_until(20.5)
    assert site.series("a/mean")[-1][:2] == (10, pytest.approx(85))
