"""No function is called quadratically often when a site grows in devices, links and rules together."""

from __future__ import annotations

import cProfile
import pstats
from collections import Counter
from pathlib import Path

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.dry_run import DryRun
from gateway.pipeline.plan.kinds import kinds

HEAD = """version: 1
gateway: {name: gw}
journal: {history: {keep: 1d}}
uplinks: {up: {kind: mqtt, url: "mqtt://127.0.0.1"}}
templates:
  t:
    defaults: {type: int16, write: {}}
    tags: {x: {at: "hr:0", alarm: {high: 5}}, y: {at: "hr:1"}}
"""
SECTIONS = {
    "links:\n  hmi: {driver: modbus, role: server, listen: '127.0.0.1:0'}": [
        "  l#: {driver: modbus, host: '127.0.0.1:1#'}"
    ],
    "devices:": ["  d#: {link: l#, unit: 1, use: t, attributes: {area: a#}, tags: {own#: {at: 'hr:2'}}}"],
    "publish:": [
        "  - {uplink: up, match: 'd#/*', topic: 'all/{device}/{tag}', format: cbor}",
        "  - {uplink: up, match: ['d#*/*', '!*/y'], topic: 'prefix/{device}'}",
        "  - {uplink: up, match: '*/own#', topic: 'own/{device}'}",
        "  - {uplink: up, match: '*/*', where: {area: a#}, topic: 'area/{area}/{device}'}",
    ],
    "commands:": ["  - {uplink: up, match: 'd#/own*', topic: 'set/{device}/{tag}'}"],
    "expose:": ["  - {link: hmi, unit: 1, points: {d#/x: {at: 'hr:1#', type: int16}}}"],
    "bridge:": ["  - {from: d#/x, to: d#/y}"],
    "alarms:\n  publish:": ["    - {uplink: up, match: 'd#/*', topic: 'alarms/#'}"],
}


def calls(folder: Path, size: int) -> Counter[str]:
    lines = [HEAD]
    for head, items in SECTIONS.items():
        lines += [head, *(item.replace("#", f"{number:03}") for number in range(size) for item in items)]
    (folder / "gateway.yaml").write_text("\n".join(lines))
    with cProfile.Profile() as profile:
        DryRun(compile_site(load(folder, kinds())))
    counts = Counter[str]()
    for (file, _line, function), (_, count, *_) in pstats.Stats(profile).stats.items():
        counts[f"{Path(file).name}:{function}"] += count
    return counts


def test_calls_grow_linearly(tmp_path: Path) -> None:
    calls(tmp_path, 1)  # warm up the imports
    small, large = calls(tmp_path, 10), calls(tmp_path, 30)
    # Three times the size gives 3 times the calls if they are linear, and 9 times if they are quadratic.
    assert {name: count for name, count in large.items() if count >= max(30 * 30, 5 * small[name])} == {}
