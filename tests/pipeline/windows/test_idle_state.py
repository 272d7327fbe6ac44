"""The packed state of idle windowed tags, and how it is saved."""

from __future__ import annotations

import random
from pathlib import Path

import msgspec

from gateway.core.quality import PARTIAL, UNCERTAIN
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.windows.packed_tags import RunningTags
from gateway.pipeline.windows.saved import SavedSpans, SavedTag
from tests.pipeline.windows.window_rig import run
from tests.pipeline.windows.windows_rig import SECOND, START, WindowsRig

FUNCTIONS = ("count", "mean", "min", "max", "std", "first", "last", "delta", "total", "slope")
TAGS = (
    *(f"{name}: {{expr: {name}(pump-1/u), every: 5m}}" for name in FUNCTIONS),
    "high: {expr: 'percentile(pump-1/u, 95)', every: 5m}",
)


def test_packing_idle_state_changes_no_result(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "one").mkdir()
    (tmp_path / "other").mkdir()
    results = []
    for folder, rests in (("one", True), ("other", False)):
        if not rests:
            monkeypatch.setattr(RunningTags, "pack", lambda _: None)
        site, dice = WindowsRig(tmp_path / folder, *TAGS), random.Random(7)
        for _ in range(601):
            run(site, 1, dice.choice([dice.randrange(65536), 5, 2**53 + 1]))
        results.append(site.published)
    assert results[0] == results[1]
    assert len(results[0]["hall/mean"]) == 2


def test_tags_are_packed_between_updates_and_unpack_unchanged(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, *TAGS, "sum: {expr: delta(pump-1/u), every: 1h}")
    run(site, 100, 1 << 62)
    groups = [group.tags for group in site.windows._groups]
    assert all(group._unpacked_tags is None for group in groups)
    assert sum(len(group._states) for group in groups) < 40 * len(TAGS)
    run(site, 10, 1 << 70)  # too large to pack: they stay unpacked, and nothing is lost
    run(site, 100, (1 << 70) + 5)
    run(site, 3400, (1 << 70) + 7)
    assert site.published["hall/last"][0][0] == float((1 << 70) + 7)
    assert site.published["hall/sum"][0] == (float((1 << 70) + 7 - (1 << 62)), UNCERTAIN | PARTIAL, START)


def test_state_saved_in_the_plain_text_format_is_still_read() -> None:
    saved = SavedTag("peak", "max(u), every 1h", START, START + 5, -1, (7.0,), None)
    text = msgspec.json.encode([saved]).decode()
    restored = SavedSpans([Count("hall 0", "tags over time", text)]).of_device("hall")
    assert restored == {"peak": saved}


def test_saving_does_not_unpack_and_stores_the_same_state(tmp_path: Path) -> None:
    site = WindowsRig(tmp_path, *TAGS, start_ns=START + 100 * SECOND)
    run(site, 250, 3)  # one span has ended
    site.restart(3)
    run(site, 20, 4)
    monotonic_ns = site.now_ns - site.wall_offset_ns
    counts = tuple(site.windows.states_to_save(lambda: monotonic_ns))
    [group] = site.windows._groups
    assert group.tags.packed_states() is not None
    assert [count.of for count in counts] == ["names of tags over time", "tags over time that rest"]
    restored = SavedSpans(counts).of_device("hall")
    assert len(restored) == len(TAGS)
    for tag in group.snapshot(monotonic_ns).values():  # each state individually
        saved = tag.saved
        assert msgspec.json.encode(restored[saved.tag]) == msgspec.json.encode(saved)
        assert saved.told is not None
