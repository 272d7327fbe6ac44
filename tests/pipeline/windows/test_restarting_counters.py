"""A counter that restarts may count its way back during a gap, so `delta` is right or marked."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from gateway.core.aggregates.time_functions import FUNCTIONS, Times, carry_state, join_states
from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.pipeline.windows.missing import TagHistory
from tests.core.generated_meter import generate_cycles
from tests.pipeline.windows.span_rig import SpanSite
from tests.pipeline.windows.windows_rig import SECOND, WindowsRig

SPAN, GAP_S = 60, 20
GAPS = pytest.mark.parametrize("gap", ["outage", "silence", "restart"])
TAGS = {
    f"x/{name}{suffix}": f"expr: delta({argument}), every: {SPAN}s{late}"
    for name, argument in (("one", "a/energy"), ("sum", "a/energy + b/energy"))
    for suffix, late in (("", ""), ("-late", ", late: 1m"))
}


def second_span(directory: Path, readings: list[int | None], gap: str) -> dict[str, tuple[int, int]]:
    """Return each tag's result for a span with a reading in each second. None is a gap."""
    directory.mkdir(exist_ok=True)
    site = SpanSite(directory, TAGS)

    def run(seconds: int, reading: int | None) -> None:
        site.run(seconds, a=None if reading is None else {"energy": reading}, b={"energy": 7})

    site.wait_until(SPAN - 2)
    run(2, readings[0])
    for reading in readings:
        if reading is not None:
            run(1, reading)
        elif gap == "outage":
            run(GAP_S, None)
        elif gap == "silence":
            site.wait_until(site.now_s + GAP_S)
        else:
            site.restart(GAP_S)
    run(2 * SPAN - int(site.now_s), readings[-1])
    return {name: next(row[1:] for row in site.series(name) if row[0] == SPAN) for name in TAGS}


@GAPS
def test_a_day_or_batch_that_a_gap_hides_is_right_or_marked(tmp_path: Path, gap: str) -> None:
    rng = random.Random(1)
    cycles = [cycle for _ in range(4) for cycle in generate_cycles(rng, 24) if None in cycle.readings]
    for number, cycle in enumerate(cycles[:5]):
        counts = [None if value is None else round(value / cycle.total * 3100) for value in cycle.readings]
        start, stop = counts.index(None), counts.index(None) + counts.count(None)
        results = second_span(tmp_path / str(number), [2950, *counts[:start], None, *counts[stop:]], gap)
        assert all(value == 3100 or quality & PARTIAL for value, quality in results.values()), results


@GAPS
@pytest.mark.parametrize("low", [[0], [0, 3], [5]])
def test_a_return_after_a_gap_is_an_estimate(tmp_path: Path, gap: str, low: list[int]) -> None:
    results = second_span(tmp_path, [2950, *low, None, 3100], gap)
    assert results == dict.fromkeys(TAGS, (150, UNCERTAIN | PARTIAL))


@GAPS
@pytest.mark.parametrize("readings", [[2950, None, 0, 3100], [2950, 0, 2951, None, 3100]])
def test_a_dropout_beside_a_gap_is_exact(tmp_path: Path, gap: str, readings: list[int | None]) -> None:
    assert second_span(tmp_path, readings, gap) == dict.fromkeys(TAGS, (150, 0))


@pytest.mark.parametrize("late", ["", ", late: 1m"])
@pytest.mark.parametrize("stored", [(2950, 0), (2950, 0, 3100)])
@pytest.mark.parametrize(("known_s", "quality"), [(30, 0), (10, UNCERTAIN | PARTIAL)])
def test_a_backfill_with_a_drop_is_exact_only_without_a_gap(
    tmp_path: Path, late: str, stored: tuple[int, ...], known_s: int, quality: int
) -> None:
    site, delta = WindowsRig(tmp_path, f"made: {{expr: delta(rtu/u), every: 1m{late}}}"), FUNCTIONS["delta"]
    site.wait(30)
    site.put_events(("u", 3100, site.now_ns))
    carried = carry_state(delta, delta.of((2950,), Times(()), ()), is_stale=False)
    state = join_states(delta, carried, delta.of(stored, Times(()), ()))
    [request] = [gap for group in site.windows._groups for gap in group.missing()]
    request.put({0: TagHistory([state], [known_s * SECOND])})
    site.wait(30)
    assert site.published["hall/made"][0][:2] == (150, quality)


def with_cycles(directory: Path, cycles: list[list[int]], *, restarts: bool = False) -> SpanSite:
    """Run one span for each list of readings, of which the last one stays."""
    site = SpanSite(directory, TAGS | {"x/sliding": f"expr: delta(a/energy), over: {SPAN}s"})
    for readings in cycles:
        for second in range(SPAN):
            site.run(1, a={"energy": readings[min(second, len(readings) - 1)]}, b={"energy": 7})
        if restarts:
            site.restart()
    return site


DAY = list(range(0, 2951, 50))


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("idle", [[], [[2950], [2950]], [[2950, 2951], [2952]]])
@pytest.mark.parametrize("total", [2952, 3100])
def test_a_day_that_is_counted_in_one_step_is_right_or_marked(tmp_path, total, idle, restarts) -> None:
    level = (idle or [DAY])[-1][-1]
    site = with_cycles(tmp_path, [DAY, *idle, [level] * 5 + [0] * 45 + [total], [total]], restarts=restarts)
    for name in TAGS:
        value, quality = next(row[1:] for row in site.series(name) if row[0] == SPAN * (1 + len(idle)))
        assert value == total or quality & PARTIAL, name
    step_s = SPAN * (1 + len(idle)) + 50
    *_, (_, value, quality) = (row for row in site.series("x/sliding") if row[0] < step_s + 10)
    assert value >= total or quality & PARTIAL


@pytest.mark.parametrize("first", [DAY, [2800, 0, 1000, 2000, 2950]])
def test_no_number_of_such_days_makes_one_exact(tmp_path, first) -> None:
    days = [[total, 0, total + 10] for total in range(2950, 3150, 10)]
    site = with_cycles(tmp_path, [first, *days])
    for name in ("x/one", "x/one-late"):
        assert all(quality & PARTIAL for _, _, quality in site.series(name)[1:]), name


def test_dropouts_are_exact_again_once_a_meter_counts_slowly(tmp_path) -> None:
    slow = [[2950 + number] for number in range(1, 16)]
    site = with_cycles(tmp_path, [DAY, *slow, [2965, 0, 2968], [2968]])
    for name in TAGS:
        assert (16 * SPAN, 3, 0) in site.series(name), name
