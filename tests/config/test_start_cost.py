"""What loading does for each further tag, counted in calls: there may be 100,000 tags."""

from __future__ import annotations

import cProfile
import pstats
from collections import Counter
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

TAGS_OF_DEVICE = 100
CALLS_MAX = 350  # for each tag; there are 290
ONCE = {"plugin.py:models", "main.py:__setattr__", "enum.py:__call__"}
"""Each of these is slow and always gives the same: a driver's models, pydantic's checks, members of enums."""


def calls(folder: Path, devices: int) -> Counter[str]:
    """By file and function, to load and compile a site in which every tag is written out."""
    lines = ["version: 1", "gateway: {name: gw}", "devices:"]
    for device in range(devices):
        lines += [f"  d{device}:", f"    host: 127.0.0.1:{2_000 + device}", "    unit: 1", "    tags:"]
        lines += [f'      t{tag}: {{at: "hr:{tag}", type: uint16}}' for tag in range(TAGS_OF_DEVICE)]
    (folder / "gateway.yaml").write_text("\n".join(lines))
    with cProfile.Profile() as profile:
        compile_site(load(folder, kinds()))
    found = Counter[str]()
    for (file, _line, function), (_, count, *_) in pstats.Stats(profile).stats.items():
        found[f"{Path(file).name}:{function}"] += count
    return found


@pytest.mark.parametrize(
    "tags", [500, pytest.param(100_000, marks=[pytest.mark.long, pytest.mark.timeout(900)])]
)
def test_what_is_the_same_for_all_tags_is_not_worked_out_for_each(tmp_path: Path, tags: int) -> None:
    calls(tmp_path, 1)  # imports
    more = calls(tmp_path, 1 + tags // TAGS_OF_DEVICE) - calls(tmp_path, 1)
    assert more["tag.py:problems"] >= tags
    assert {name for name in ONCE if more[name] >= tags / 2} == set()
    assert more.total() / tags < CALLS_MAX
