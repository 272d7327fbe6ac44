"""A window sees exactly the values that its tag showed, whatever times they have."""

from __future__ import annotations

import random
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from gateway.core.batch import BatchCause, BatchKind
from gateway.core.quality import PARTIAL, STALE, UNCERTAIN
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.windows.span_rig import ORIGIN_S, SpanSite
from tests.support.data_checks import data_check

SPAN_S = 10
FUNCTIONS = ("mean", "min", "max")
LATE = ["", ", late: 1m"]
INPUTS = {"read": "a/load", "calculated": "site/sum"}


class Stations(SpanSite):
    """Meters that report only changes, with their own times."""

    meter_keys = "defaults: {scan: 1d}, "

    def _connect(self, counts: Any, before: TimeWindows | None = None) -> None:
        self.compiled.windows = replace(self.compiled.windows, holds_ns={})
        super()._connect(counts, before)

    def events(self, meter: str, values: list[int], ages_s: list[float]) -> None:
        self._put(
            meter,
            values=tuple(values),
            columns=(self._meters[meter].index["load"],) * len(values),
            kind=BatchKind.EVENT,
            cause=BatchCause.EVENT,
            source_time_ns=tuple(round((ORIGIN_S + self.now_s - age) * 1e9) for age in ages_s),
        )


@pytest.mark.parametrize("late", LATE)
@pytest.mark.parametrize("seed", range(3))
@data_check()
def test_a_span_in_which_a_tag_stood_still_has_its_value(tmp_path: Path, seed: int, late: str) -> None:
    rng = random.Random(seed)
    windows = {
        f"site/{name}-{function}": f"expr: {function}({tag}), every: {SPAN_S}s{late}"
        for name, tag in INPUTS.items()
        for function in FUNCTIONS
    }
    site = Stations(tmp_path, {"site/sum": "expr: a/load + b/load", **windows})
    for meter in "ab":
        site.read(meter, {"load": 0})
    for start_s in range(0, 40 * SPAN_S, 2 * SPAN_S):
        site.wait_until(start_s + SPAN_S - 4)
        for _ in range(rng.randint(1, 4)):
            site.wait_until(site.now_s + rng.uniform(0, 0.9))
            meter, count = rng.choice("ab"), rng.randrange(3)
            if count:
                ages_s = [rng.uniform(0, 2) for _ in range(count)]
                site.events(meter, rng.sample(range(100), count), ages_s)
            else:
                site.read(meter, {"load": rng.randrange(100)})
        shown = {name: site.current(tag) for name, tag in INPUTS.items()}
        site.wait_until(start_s + 2 * SPAN_S)
        for name, value in shown.items():
            assert site.current(INPUTS[name]) == value
            assert [site.current(f"site/{name}-{function}") for function in FUNCTIONS] == [value] * 3


@pytest.mark.parametrize("late", LATE)
def test_an_event_from_before_an_outage_ends_it_but_does_not_hide_it(tmp_path: Path, late: str) -> None:
    site = Stations(tmp_path, {"site/mean": f"expr: mean(a/load), every: {SPAN_S}s{late}"})
    site.read("a", {"load": 30})
    site.wait_until(12)
    site.read("a", None)
    site.wait_until(16)
    site.events("a", [0], [5])
    site.wait_until(30)
    assert [(value == 0, quality) for _, value, quality in site.series("site/mean")[-2:]] == [
        (False, UNCERTAIN | PARTIAL),
        (True, 0),
    ]


@pytest.mark.parametrize("late", LATE)
@pytest.mark.parametrize("shown", [30, None])
def test_an_older_event_never_replaces_what_the_tag_shows(
    tmp_path: Path, late: str, shown: int | None
) -> None:
    site = Stations(tmp_path, {"site/mean": f"expr: mean(a/peak), every: {SPAN_S}s{late}"})
    site.read("a", None if shown is None else {"peak": shown})
    site.wait_until(16)
    site.late_peak("a", 14, 99)
    site.wait_until(30)
    assert site.current("site/mean") == site.current("a/peak")


@pytest.mark.parametrize("late", LATE)
def test_a_value_is_not_stale_since_its_timestamp(tmp_path: Path, late: str) -> None:
    site = Stations(tmp_path, {"site/mean": f"expr: mean(a/load), every: {SPAN_S}s{late}"})
    site.events("a", [30], [0])
    site.wait_until(25)
    site._put("a", values=(30, 0, 0, False), quality=UNCERTAIN | STALE, source_time_ns=ORIGIN_S * 10**9)
    site.wait_until(30)
    assert site.series("site/mean") == [(0, 30, 0), (10, 30, 0), (20, 30, UNCERTAIN | PARTIAL)]
