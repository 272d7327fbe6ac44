"""A calculated total marks its step across a gap, and its `delta` is then right or partial."""

import pytest

from gateway.core.quality import PARTIAL, UNCERTAIN
from tests.pipeline.windows.interruption_rig import Run
from tests.pipeline.windows.span_rig import SpanSite

ENERGY = {
    "a/energy-sum": "expr: prev + load * dt, start: 0",
    "a/rise": "expr: prev + energy - prev(energy), start: 0",
    "a/used": "expr: delta(energy-sum), every: 10s",
}
STEADY = [{"load": 10, "energy": 50_000 + 10 * second} for second in range(70)]
WITH_OUTAGE = [None if 33 <= second < 37 else scan for second, scan in enumerate(STEADY)]
GAPS = {
    "outage": (WITH_OUTAGE,),
    "restart": (STEADY, "restart", 36),
    "takeover": (STEADY, "cold takeover", 36),
}


@pytest.mark.parametrize("gap", GAPS)
def test_only_the_step_across_a_gap_is_marked(tmp_path, gap):
    shown = [results["a/energy-sum"][1] for results in Run(tmp_path, ENERGY, *GAPS[gap]).shown]
    assert [second for second, quality in enumerate(shown) if quality == UNCERTAIN | PARTIAL] == [37]
    assert not any(shown[38:])


@pytest.mark.parametrize(
    "span", ["every: 10s", "every: 10s, late: 20s", "over: 10s", "every: 30s, so_far: true"]
)
@pytest.mark.parametrize("gap", GAPS)
def test_a_delta_across_the_gap_is_partial_and_later_ones_are_good(tmp_path, gap, span):
    tags = ENERGY | {"a/used": f"expr: delta(energy-sum), {span}"}
    right, shown = (
        [results["a/used"] for results in Run(tmp_path, tags, *run).shown] for run in ((STEADY,), GAPS[gap])
    )
    for second, (value, quality) in enumerate(shown):
        assert quality or value == pytest.approx(right[second][0]), second
    assert shown[-1] == (pytest.approx(right[-1][0]), 0)


def test_a_difference_of_readings_loses_nothing_in_an_outage(tmp_path):
    assert Run(tmp_path, ENERGY, WITH_OUTAGE).shown[37]["a/rise"] == (370, 0)


def test_a_peak_with_prev_is_marked_while_an_outage_may_hide_a_higher_one(tmp_path):
    tags = {
        "a/used": "expr: delta(energy), every: 10s",
        "a/top": 'expr: "max(prev, used)", start: 0',
        "a/billed": "expr: prev + used, start: 0",
    }
    site = SpanSite(tmp_path, tags)
    for second in range(81):
        site.run(1, a=None if 15 < second < 45 else {"energy": 50_000 + min(second, 50)})
        if second == 65:
            site.restart()
    assert (site.current("a/top"), site.current("a/billed")) == ((9, UNCERTAIN | PARTIAL), (50, 0))
    site.run(10, a={"energy": 50_100})
    assert site.current("a/top") == (50, 0)
