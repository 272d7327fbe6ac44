"""The cost of loading each additional tag, counted in function calls, because a site may have
100,000 tags.
"""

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
CALLS_MAX = 100  # per tag
ONCE = {"packages.py:import_part", "main.py:__setattr__", "enum.py:__call__"}
"""Slow calls with constant results: a driver's models, pydantic's checks and enum member lookups."""


def calls(folder: Path, devices: int) -> Counter[str]:
    """Return the call counts by file and function for loading and compiling a site without templates."""
    lines = ["version: 1", "gateway: {name: gw}", "devices:"]
    for device in range(devices):
        lines += [f"  d{device}:", f"    host: 127.0.0.1:{2_000 + device}", "    unit: 1", "    tags:"]
        lines += [f'      t{tag}: {{at: "hr:{tag}", type: uint16}}' for tag in range(TAGS_OF_DEVICE)]
    (folder / "gateway.yaml").write_text("\n".join(lines))
    with cProfile.Profile() as profile:
        compile_site(load(folder, kinds()))
    counts = Counter[str]()
    for (file, _line, function), (_, count, *_) in pstats.Stats(profile).stats.items():
        counts[f"{Path(file).name}:{function}"] += count
    return counts


@pytest.mark.parametrize(
    "tags", [500, pytest.param(100_000, marks=[pytest.mark.long, pytest.mark.timeout(900)])]
)
def test_constant_work_is_not_repeated_for_each_tag(tmp_path: Path, tags: int) -> None:
    calls(tmp_path, 1)  # warm up the imports
    more = calls(tmp_path, 1 + tags // TAGS_OF_DEVICE) - calls(tmp_path, 1)
    assert more["table_specs.py:spec"] >= tags
    assert more["tag.py:problems"] == 0
    assert {name for name in ONCE if more[name] >= tags / 2} == set()
    assert more.total() / tags < CALLS_MAX
