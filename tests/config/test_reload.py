"""A reload parses and checks only what changed, and gives the same result as a fresh start."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from gateway.config import files
from gateway.config.load import ConfigErrors, load
from gateway.config.site import Site
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.support.seeds import seeds

SITE = {
    "gateway.yaml": """
version: 1
gateway: {name: g, site: s, attributes: {plant: north}}
scan: {normal: 1s, slow: 10s}
include: [more.yaml, devices/*.yaml]
links:
  a: {driver: modbus, host: "127.0.0.1:1502", attributes: {hall: h1}}
  b: {driver: modbus, host: "127.0.0.1:1503"}
  scada: {driver: modbus, role: server, listen: "127.0.0.1:1504"}
uplinks: {up: {kind: mqtt, url: "mqtt://127.0.0.1:1883"}}
publish: [{uplink: up, match: "*/*", topic: "{site}/{device}/{tag}"}]
expose: [{link: scada, unit: 1, points: {pump/level: {at: "hr:0", type: uint16}}}]
""",
    "more.yaml": """
templates:
  meter:
    defaults: {scan: slow}
    tags:
      phase{n}: {at: "hr:10", type: uint16, repeat: {count: 3, stride: 2}}
      energy: {at: "hr:20", type: uint32}
""",
    "devices/pump.yaml": """
devices:
  pump:
    link: a
    unit: 1
    tags:
      level: {at: "hr:0", type: uint16, unit: m}
      "speed{n}": {at: "hr:2", type: int16, repeat: {count: 2, stride: 1}}
""",
    "devices/meters.yaml": """
devices:
  m1: {link: a, unit: 2, use: meter}
  m2: {link: b, unit: 2, use: meter, tags: {energy: {unit: kWh}, own: {at: "hr:90", type: uint16}}}
  alone: {host: "127.0.0.1:1505", unit: 1, tags: {x: {at: "hr:0", type: uint16, attributes: {side: left}}}}
  sums: {tags: {both: {expr: "pump/level + m1/energy"}}}
""",
}
EDITS = [
    ("gateway.yaml", "slow: 10s", "lazy: 10s"),
    ("gateway.yaml", "site: s,", "site: other,"),
    ("gateway.yaml", "plant: north", "plant: south"),
    ("gateway.yaml", "hall: h1", "hall: h2"),
    ("gateway.yaml", "{device}/{tag}", "{device}/{side}"),
    ("gateway.yaml", "{device}/{tag}", "{device}"),
    ("gateway.yaml", "pump/level:", "pump/depth:"),
    ("gateway.yaml", 'match: "*/*"', 'match: "pump/*"'),
    ("more.yaml", "scan: slow", "scan: normal"),
    ("more.yaml", "count: 3", "count: 4"),
    ("more.yaml", "type: uint32", "type: nothing"),
    ("devices/pump.yaml", "unit: 1", "unit: 3"),
    ("devices/pump.yaml", "unit: 1", "unit: 2"),
    ("devices/pump.yaml", "link: a", "link: b"),
    ("devices/pump.yaml", "link: a", "link: nowhere"),
    ("devices/pump.yaml", "type: uint16", "type: uint99"),
    ("devices/pump.yaml", "  pump:\n", "  # a line more\n  pump:\n"),
    ("devices/pump.yaml", "hr:2", "hr:7"),
    ("devices/meters.yaml", "use: meter}", "use: metre}"),
    ("devices/meters.yaml", "unit: kWh", "unit: MWh"),
    ("devices/meters.yaml", "  m1:", "  pump:"),
    ("devices/meters.yaml", "m1/energy", "m1/power"),
    ("devices/meters.yaml", "side: left", "edge: left"),
]


def write(directory: Path, texts: dict[str, str]) -> None:
    for name, text in texts.items():
        path = directory / name
        path.parent.mkdir(exist_ok=True)
        if not path.exists() or path.read_text() != text:
            path.write_text(text)


def outcome(directory: Path, before: Site | None) -> tuple[Site | None, object]:
    """Load the site and return it with a comparable summary, or None with the errors."""
    try:
        site = load(directory, kinds(), before=before)
        compile_site(site)
    except ConfigErrors as error:
        return None, error.errors
    summary = (site.version, site.devices, site.links, site.scans, site.publish, site.expose)
    return site.without_text(), summary


@seeds(2, of=8)
def test_reload_matches_a_fresh_load_after_any_edit(tmp_path: Path, seed: int) -> None:
    write(tmp_path, SITE)
    running, summary = outcome(tmp_path, None)
    assert running is not None, summary
    draw, seen = random.Random(seed), set()
    for _ in range(12):
        texts = dict(SITE)
        for name, old, new in draw.sample(EDITS, draw.choice([0, 1, 1, 2, 3])):
            texts[name] = texts[name].replace(old, new, 1)
        write(tmp_path, texts)
        site, reloaded = outcome(tmp_path, running)
        _, fresh = outcome(tmp_path, None)
        assert reloaded == fresh
        seen.add(site is None)
        running = site or running
    assert seen == {True, False}, "only right or only wrong configurations were tried"


def test_only_files_that_changed_are_parsed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(tmp_path, SITE)
    running, _ = outcome(tmp_path, None)
    parsed: list[str] = []
    read = files.TableReader.read
    monkeypatch.setattr(
        files.TableReader,
        "read",
        lambda reader, data, file: parsed.append(Path(file).name) or read(reader, data, file),
    )
    write(tmp_path, SITE | {"devices/pump.yaml": SITE["devices/pump.yaml"].replace("unit: m}", "unit: cm}")})
    site, _ = outcome(tmp_path, running)
    assert site is not None
    assert parsed == ["gateway.yaml", "more.yaml", "pump.yaml"]  # meters.yaml has only devices
    assert site.devices["pump"].tags["level"].point.unit == "cm"
