"""The state of windows that is committed with their results."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.pipeline.windows.committed import TAGS_MAX, committed_layouts
from tests.pipeline.windows.span_rig import CommittingSite, SpanSite

SO_FAR = "every: day, so_far: true"
TAGS = {
    "a/w": "expr: delta(energy), every: 10s",
    "a/day": f"expr: delta(energy), {SO_FAR}",
    "x/twice": "expr: a/w * 2",
    "x/sum": f"expr: sum(twice), {SO_FAR}",
    "x/peak": f"expr: max(a/w), {SO_FAR}",
    "x/minute": "expr: sum(a/w), every: 1m",
    "y/batch": "expr: delta(a/energy), while: a/running, so_far: true",
    "y/run": "expr: max(a/energy), while: a/running",
    "y/late": "expr: max(a/energy), every: 10s, late: 20s",
    "y/of_late": "expr: sum(late), every: 1m, late: 1m",
    "y/sliding": "expr: sum(a/w), over: 30s",
}


def count(site: SpanSite, seconds: int) -> None:
    for _ in range(seconds):
        now_s = int(site.now_s)
        site.run(1, a={"energy": 5000 + now_s + (now_s > 24), "running": 3 < now_s < 70})


def selected(directory: Path, tags: dict[str, str]) -> set[str]:
    layouts = committed_layouts(SpanSite(directory, tags).compiled.windows)
    return {point.name for layout in layouts for point in layout.points}


def test_committing_changes_no_result(tmp_path):
    sites = SpanSite(tmp_path, TAGS), CommittingSite(tmp_path, TAGS)
    for site in sites:
        count(site, 75)
        site.reload(TAGS)
        count(site, 75)
    assert sites[0].results() == sites[1].results()


@pytest.mark.parametrize("is_renumbered", [False, True])
def test_a_start_continues_an_old_file_from_the_last_results(tmp_path, is_renumbered):
    site = CommittingSite(tmp_path, TAGS)
    count(site, 12)
    old_file = site.saved()
    if is_renumbered:
        site.reload({"a/first": "expr: max(load), every: 1h"} | TAGS)
    count(site, 33)
    site.start(45, [*old_file, *site.windows.take_unsaved()])
    count(site, 16)
    uninterrupted = SpanSite(tmp_path, TAGS)
    count(uninterrupted, 61)
    for name in TAGS:
        assert site.current(name)[0] == uninterrupted.current(name)[0], name


def test_only_windows_that_an_older_state_would_contradict_are_committed(tmp_path):
    others = {
        "b/plain": "expr: max(load), every: 10s",
        "c/sliding": "expr: max(load), over: 1h",
        "z/meters": "expr: delta(a/energy + b/energy), every: 1h",
        "z/of_meters": f"expr: sum(meters), {SO_FAR}",
    }
    assert selected(tmp_path, TAGS | others) == TAGS.keys() - {"x/twice"}


def test_the_budget_goes_to_counts_before_finished_spans_and_to_the_cheapest_first(tmp_path):
    batches = {f"b{n}/t": "expr: max(a/load), while: a/running" for n in range(50)}
    wide = {f"c0/t{n}": f"expr: max(a/load), {SO_FAR}" for n in range(TAGS_MAX)}
    chosen = selected(tmp_path, batches | wide | {"d/t": f"expr: max(a/load), {SO_FAR}"})
    assert chosen - batches.keys() == {"d/t"}
    assert len(chosen) == 50


@pytest.mark.parametrize(
    ("inner", "outer", "expected"),
    [("10s", "every: 10m", 50), ("1s", "every: 10m", 20), ("10s", "over: 1h", 14)],
)
def test_frequent_and_large_snapshots_take_more_of_the_budget(tmp_path, inner, outer, expected):
    tags = {f"d{n}/t": f"expr: max(a/w), {outer}" for n in range(60)}
    assert len(selected(tmp_path, tags | {"a/w": f"expr: max(load), every: {inner}"})) == expected


@pytest.mark.parametrize(("per_device", "expected"), [(1, 50), (10, TAGS_MAX)])
def test_a_large_site_stays_within_the_budget(tmp_path, per_device, expected):
    tags = {f"d{n}/t{m}": f"expr: max(a/load), {SO_FAR}" for n in range(60) for m in range(per_device)}
    assert len(selected(tmp_path, tags)) == expected
