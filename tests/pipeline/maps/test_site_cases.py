"""Test cases of a site: those of the sample configurations pass, and a failure is shown as a diff."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from gateway.cli.main import cli

ROOT = Path(__file__).parents[3]
SITES = sorted(
    file.parent
    for file in (ROOT / "configs").glob("*/gateway.yaml")
    if re.search("^ +topic: |kind: sparkplug", file.read_text(), re.MULTILINE)
)

SITE = """
version: 1
gateway: {name: gw1, site: north}
links: {plc: {driver: modbus, host: 10.0.0.1}}
devices:
  pump:
    link: plc
    unit: 1
    tags:
      speed: {at: "hr:0", type: float32, unit: rpm, deadband: 0.5}
      flow: {at: "hr:2", type: uint16, expr: value * 60, write: {max: 600}}
      mode: {at: "hr:3", type: uint16, enum: {0: "off", 1: auto}, write: {}}
      total: {at: "hr:4", type: uint32, expr: "(value - prev) / dt"}
      trip: {at: "di:0", type: bool, priority: alarm}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b1"}, local: {kind: mqtt, url: "mqtt://b2"}}
publish:
  - {match: "*/*", uplink: cloud, topic: "a/{device}/{tag}", fields: {v: value, q: quality, x: label}}
  - {match: "*/mode", uplink: local, topic: "b/{device}/{tag}", format: raw}
  - {match: "*/speed", uplink: local, topic: "c/{device}", format: msgpack}
commands:
  - {uplink: cloud, topic: "a/{device}/{tag}/set"}
  - {uplink: local, topic: "c/{device}/{tag}/set", format: msgpack}
"""
SET = "message: {topic: a/pump/flow/set, payload"


def run(directory: Path, *cases: str, site: str = SITE) -> Result:
    (directory / "gateway.yaml").write_text(site)
    (directory / "cases").mkdir(exist_ok=True)
    text = "".join(f"  - {{name: x, {case.replace('SET', SET)}}}\n" for case in cases)
    (directory / "cases" / "own.yaml").write_text("cases:\n" + text)
    return CliRunner().invoke(cli, ["test-maps", str(directory)])


@pytest.mark.parametrize("site", SITES, ids=lambda site: site.name)
def test_sample_site_cases_pass_and_cover_every_rule(site: Path) -> None:
    done = CliRunner().invoke(cli, ["test-maps", str(site)])
    assert done.exit_code == 0, done.output
    assert re.search(r"none failed\n.*: all \d+ rules covered\n$", done.output, re.DOTALL), done.output


@pytest.mark.parametrize(
    "case",
    [
        'uplink: cloud, given: {pump: {"hr:0": "4366 8000"}}, expect: {a/pump/speed: {v: 230.5, q: good}}',
        "uplink: local, given: {pump/speed: 1.5}, expect: {c/pump: {v: {speed: 1.5}}}",
        'given: {pump/mode: 1}, expect: {a/pump/mode: {v: 1, x: auto}, b/pump/mode: "1"}',
        "given: {pump/flow: 2}, expect: {a/pump/flow: {v: 120.0}}",
        "given: [{pump/total: 10}, {pump/total: 13}], expect: {a/pump/total: {v: 3}}",
        "given: [{pump/speed: 10.0}, {pump/speed: 10.4}], expect: {}",
        "given: {pump/trip: true, pump/flow: 1}, expect: {a/pump/trip: {v: true}, a/pump/flow: {v: 60}}",
        "SET: {v: 120}}, written: {pump/flow: 2}, sent: ['06 0002 0002']",
        "message: {topic: a/pump/mode/set, payload: auto}, refused: not JSON",
        "message: {topic: a/pump/mode/set, payload: {v: auto}}, written: {pump/mode: 1}",
        "message: {topic: c/pump/flow/set, payload: {v: 60}}, written: {pump/flow: 1}",
        "SET: '601'}, refused: is above 600",
        "message: {topic: a/pump/speed/set, payload: '6'}, refused: read-only",
        "message: {topic: d/pump/speed/set, payload: '6'}, refused: no device of this gateway",
    ],
)
def test_case_that_matches_the_site_passes(case: str, tmp_path: Path) -> None:
    done = run(tmp_path, case)
    assert done.exit_code == 0, done.output
    assert "1 case, none failed" in done.output


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("given: {pump/flow: 2}, expect: {a/pump/flow: {v: 121}}", ["a/pump/flow", "- v: 121", "+ v: 120"]),
        ("given: {pump/flow: 2}, expect: {}", ["a/pump/flow", "+ {"]),
        ("given: {pump/flow: 2}, expect: {a/pump/flow: {v: 120}, a/b: {v: 1}}", ["a/b", '- {"v": 1}']),
        ("given: {pump/flow: 2}, expect: {a/pump/flow: {w: 120}}", ["- w: 120", "+ w: nothing"]),
        ("given: {pump/mode: 1}, uplink: local, expect: {b/pump/mode: '2'}", ["- 2", "+ 1"]),
        ("given: {pump/flaw: 2}, expect: {}", ["+ no tag pump/flaw", "did you mean 'flow'"]),
        ("given: {pomp/flow: 2}, expect: {}", ["+ no device pomp", "- pump"]),
        (('given: {pump: {"hr:0": "4366"}}, '
        'expect: {}'), ["+ only hr:0", "- all the data needed for at least one tag"]),
        ("given: {pump/flow: {value: 2, quality: god}}, expect: {}", ["+ 'god'", "- good, uncertain, bad"]),
        ("SET: '60'}, written: {pump/flow: 2}", ["- pump/flow: 2", "+ pump/flow: 1"]),
        ("SET: '60'}, sent: ['06 0002 0002']", ["- 06 00 02 00 02", "+ 06 00 02 00 01"]),
        ("SET: '60'}, refused: too much", ["- refused: too much", "+ pump/flow: 1"]),
        ("SET: '601'}, refused: read-only", ["- refused: read-only", "is above 600"]),
        ("SET: '601'}, written: {pump/flow: 10}", ["- pump/flow: 10", "+ refused: "]),
    ],
)  # fmt: skip
def test_failing_case_is_shown_as_a_diff(case: str, expected: list[str], tmp_path: Path) -> None:
    done = run(tmp_path, case)
    assert done.exit_code == 1, done.output
    assert "own.yaml:2:5: x" in done.output
    for part in expected:
        assert part in done.output


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        ("expect: {}", "found neither given nor message, expected exactly one of them"),
        (
            "given: {a/b: 1}",
            "found given without expect or written, expected expect: the messages ({} for none)",
        ),
        ("given: {a/b: 1}, expect: {}, refused: x", "expected message: {topic, payload}"),
        ("message: {topic: a, payload: 1}", "conflicting expected result, expected either written or sent"),
        ("given: {a: 1}, expect: {}", "found a: the number 1, expected a: {address: bytes}, or a/TAG: VALUE"),
        ("given: {a/b: 1}, expekt: {}", "unknown key 'expekt'"),
    ],
)
def test_invalid_case_is_rejected_with_its_location(case: str, expected: str, tmp_path: Path) -> None:
    done = run(tmp_path, case)
    assert done.exit_code != 0
    assert re.search(r"own\.yaml:2:\d+: ", str(done.exception))
    assert expected in str(done.exception)


def test_single_case_file_can_be_run_and_a_site_without_cases_is_an_error(tmp_path: Path) -> None:
    assert run(tmp_path, "given: {pump/flow: 2}, expect: {}").exit_code == 1
    (tmp_path / "cases" / "good.yaml").write_text(
        "cases: [{name: y, given: {pump/flow: 2}, expect: {a/pump/flow: {v: 120}}}]"
    )
    alone = CliRunner().invoke(cli, ["test-maps", str(tmp_path / "cases" / "good.yaml")])
    assert (alone.exit_code, alone.output.count("none failed")) == (0, 1), alone.output
    for file in (tmp_path / "cases").iterdir():
        file.unlink()
    done = CliRunner().invoke(cli, ["test-maps", str(tmp_path)])
    assert "found no test cases, expected them in" in str(done.exception)


def test_all_bridge_writes_are_compared(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(
        """
version: 1
gateway: {name: gw1}
links: {plc: {driver: modbus, host: 10.0.0.1}}
devices:
  a: {link: plc, unit: 1, defaults: {type: int16}, tags: {x: {at: "hr:0"}, y: {at: "hr:1"}}}
  b: {link: plc, unit: 2, defaults: {type: int16, write: {}}, tags: {x: {at: "hr:0"}, y: {at: "hr:1"}}}
bridge: [{from: "a/*", to: "b/*", expr: value + 1}]
"""
    )
    (tmp_path / "cases").mkdir()
    (tmp_path / "cases" / "own.yaml").write_text(
        """
cases:
  - {name: right, given: {a/x: 1}, written: {b/x: 2}}
  - {name: wrong, given: {a/x: 1, a/y: 2}, written: {b/x: 1, b/z: 5}}
"""
    )
    done = CliRunner().invoke(cli, ["test-maps", str(tmp_path)])
    assert done.exit_code == 1
    assert "2 cases, 1 failed" in done.output
    for line in ("- 1", "+ 2", "- 5", "+ 3"):
        assert line in done.output, done.output
    assert "all 1 rules covered" in done.output


def test_driver_without_case_support_accepts_values_but_not_bytes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("drivers.iec104.plugin.Iec104Plugin.cases", lambda _plugin: None)
    site = """
version: 1
gateway: {name: gw1}
links: {rtu: {driver: iec104, host: 10.0.0.1}}
devices:
  pump:
    link: rtu
    common_address: 1
    tags: {voltage: {at: 1301, type: float}, setpoint: {at: 1400, type: float, write: {at: 5400, max: 50}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b1"}}
publish: [{uplink: cloud, topic: "a/{device}/{tag}"}]
commands: [{uplink: cloud, topic: "a/{device}/{tag}/set"}]
"""
    cases = (
        "given: {pump/voltage: 110.5}, expect: {a/pump/voltage: {v: 110.5}}",
        "message: {topic: a/pump/setpoint/set, payload: '20'}, written: {pump/setpoint: 20}",
        "message: {topic: a/pump/setpoint/set, payload: '51'}, refused: above 50",
        "given: {pump: {1301: [1]}}, expect: {}",
    )
    done = run(tmp_path, *cases, site=site)
    assert "4 cases, 1 failed" in done.output, done.output
    assert "- pump/TAG: VALUE, because the iec104 driver" in done.output
