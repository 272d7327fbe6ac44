"""`gateway explain` also shows where a value goes apart from messages: to bridges and servers."""

from __future__ import annotations

import json
from pathlib import Path

from click.testing import CliRunner

from gateway.cli.main import cli

SITE = """
version: 1
gateway: {name: g}
links:
  one: {driver: modbus, host: 10.0.0.1}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  a: {link: one, unit: 1, defaults: {type: int16}, tags: {x: {at: "hr:0", range: [0, 100]}, y: {at: "hr:1"}}}
  b: {link: one, unit: 2, defaults: {type: int16, write: {}}, tags: {x: {at: "hr:0"}, ok: {at: "hr:1"}}}
bridge:
  - {from: a/x, to: b/x, expr: value * 2, quality: b/ok}
  - {from: a/x, to: {point: "hmi/hr:0", unit: 1, type: float32}, expr: value + a/y}
expose: [{link: hmi, unit: 1, points: {a/x: {at: "hr:9", type: int16}}}]
"""


def steps(folder: Path, raw: str) -> list[tuple[str, str, object]]:
    (folder / "gateway.yaml").write_text(SITE)
    done = CliRunner().invoke(cli, ["explain", "a/x", str(folder), "--raw", raw, "--json"])
    assert done.exit_code == 0, done.output
    all_steps = json.loads(done.output)["steps"]
    return [
        (step["name"], step["how"], step.get("value"))
        for step in all_steps
        if step["name"] in {"bridge", "server"}
    ]


def test_each_target_has_a_step_with_the_value_it_receives(tmp_path: Path) -> None:
    assert steps(tmp_path, "0015") == [
        ("bridge", "→ b/x, value * 2", 42),
        ("bridge", "→ b/ok: the quality", 0),
        ("server", "hmi/hr:9", 21),
        ("server", "hmi/hr:0, value + a/y (needs more than this value)", None),
    ]


def test_value_that_a_bridge_does_not_write_is_marked(tmp_path: Path) -> None:
    assert steps(tmp_path, "0065")[:2] == [
        ("bridge", "→ b/x, value * 2: not written", None),
        ("bridge", "→ b/ok: the quality", 1),
    ]
