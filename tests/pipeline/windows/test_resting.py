"""What tags over time know while nobody needs them, and what is kept of it."""

from __future__ import annotations

import random
from pathlib import Path

import msgspec

from gateway.pipeline.flow.counters import Count
from gateway.pipeline.windows.resting import RunningTags
from gateway.pipeline.windows.saved import Saved, SavedSpans
from tests.pipeline.windows.window_rig import run
from tests.pipeline.windows.windows_rig import SECOND, START, Site

FUNCTIONS = ("count", "mean", "min", "max", "std", "first", "last", "delta", "total", "slope")
TAGS = (
    *(f"{name}: {{expr: {name}(pump-1/u), every: 5m}}" for name in FUNCTIONS),
    "high: {expr: 'percentile(pump-1/u, 95)', every: 5m}",
)


def test_resting_changes_nothing(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "one").mkdir()
    (tmp_path / "other").mkdir()
    told = []
    for folder, rests in (("one", True), ("other", False)):
        if not rests:
            monkeypatch.setattr(RunningTags, "rest", lambda _: None)
        site, dice = Site(tmp_path / folder, *TAGS), random.Random(7)
        for _ in range(601):
            run(site, 1, dice.choice([dice.randrange(65536), 5, 2**53 + 1]))
        told.append(site.told)
    assert told[0] == told[1]
    assert len(told[0]["hall/mean"]) == 2


def test_tags_rest_between_two_looks_and_wake_as_they_were(tmp_path: Path) -> None:
    site = Site(tmp_path, *TAGS, "sum: {expr: delta(pump-1/u), every: 1h}")
    run(site, 100, 1 << 62)
    groups = [group.tags for group in site.windows._groups]
    assert all(group._awake is None for group in groups)
    assert sum(len(group._states) for group in groups) < 40 * len(TAGS)
    run(site, 10, 1 << 70)  # more than fits: they stay awake, and nothing is lost
    run(site, 100, (1 << 70) + 5)
    run(site, 3400, (1 << 70) + 7)
    assert site.told["hall/last"][0][0] == float((1 << 70) + 7)
    assert site.told["hall/sum"][0] == (float((1 << 70) + 7 - (1 << 62)), 0, START)


def test_what_was_kept_as_plain_text_is_still_known() -> None:
    saved = Saved("peak", "max(u), every 1h", START, START + 5, -1, (7.0,), None)
    text = msgspec.json.encode([saved]).decode()
    known = SavedSpans([Count("hall 0", "tags over time", text)]).of_device("hall")
    assert known == {("peak", "max(u), every 1h"): saved}


def test_saving_wakes_nobody_and_keeps_the_same(tmp_path: Path) -> None:
    site = Site(tmp_path, *TAGS, start_ns=START + 100 * SECOND)
    run(site, 250, 3)  # one span has ended
    site.restart(3)
    run(site, 20, 4)
    monotonic_ns = site.now_ns - site.apart_ns
    kept = tuple(site.windows.counts(lambda: monotonic_ns))
    [group] = site.windows._groups
    assert group.tags.packed() is not None
    assert [one.of for one in kept] == ["names of tags over time", "tags over time that rest"]
    known = SavedSpans(kept).of_device("hall")
    assert len(known) == len(TAGS)
    for one in group.counts(monotonic_ns):  # each by itself
        assert msgspec.json.encode(known[one.tag, one.text]) == msgspec.json.encode(one)
        assert one.told is not None
