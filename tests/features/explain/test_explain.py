"""`gateway explain` traces the steps that really run, for reads and writes, as text and as JSON."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from drivers.modbus.cases import Registers
from drivers.modbus.explain import read_steps, write_steps
from drivers.modbus.tag import ModbusTag
from gateway.cli.main import cli
from gateway.config.mapfiles.maps import is_equal, load_map
from gateway.core.quality import describe
from gateway.kit.expectations import MISMATCH
from gateway.pipeline.maps.device_cases import DEVICE, CompiledTestMap, compile_test_map, set_points_of
from tests.support.dead_port import dead_port
from tests.support.seeds import sample

ROOT = Path(__file__).parents[3]
MAPS = sorted((ROOT / "translation_maps" / "modbus").glob("*.yaml"))
DEMO = str(ROOT / "configs" / "demo")

SITE = """
version: 1
gateway: {name: gw1, site: north}
links: {plc: {driver: modbus, host: 10.0.0.1}}
scan: {normal: 1s}
devices:
  pump:
    link: plc
    unit: 7
    bit_write: rmw
    tags:
      speed: {at: "hr:0", type: float32, unit: rpm, deadband: 0.5}
      flow: {at: "hr:2", type: uint16, invalid: [0xFFFF], expr: value * 60, unit: l/h, write: {max: 600}}
      mode: {at: "hr:3", type: uint16, enum: {0: "off", 1: auto}, write: {}}
      total: {at: "hr:4", type: uint32, expr: "(value - prev) / dt"}
      lamp: {at: "hr:6", bit: 3, write: {}}
      trip: {at: "di:9", type: bool}
      power: {at: "hr:10", type: int16, scale: {power: "hr:12"}, unit: W, write: {}}
  all: {tags: {sum: {expr: pump/speed + pump/flow}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b1"}, scada: {kind: sparkplug, url: "mqtt://b2", group: north}}
publish:
  - {match: "*/*", uplink: cloud, topic: "a/{device}/{tag}", fields: {v: value, x: label}, retain: true}
  - {match: "*/mode", uplink: cloud, topic: "b/{device}/{tag}", format: msgpack, fields: {v: value}}
  - {match: "*/speed", uplink: scada}
commands: [{uplink: cloud, topic: "a/{device}/{tag}/set"}, {match: "*/mode", uplink: scada}]
"""


def run_explain(directory: Path, *args: str) -> Result:
    (directory / "gateway.yaml").write_text(SITE)
    return CliRunner().invoke(cli, ["explain", args[0], str(directory), *args[1:]])


def explain_json(directory: Path, *args: str) -> Any:
    done = run_explain(directory, *args, "--json")
    assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
    return json.loads(done.output)


def steps(explanation: Any) -> list[tuple[Any, ...]]:
    return [(step["name"], step.get("value")) for step in explanation["steps"]]


@pytest.mark.parametrize("file", sample(MAPS, every=4), ids=lambda file: file.stem)
def test_trace_matches_the_test_cases_of_every_map(file: Path) -> None:
    dry_run = compile_test_map(load_map(file))
    if set_points := set_points_of(dry_run):
        dry_run = compile_test_map(dry_run.map, set_points)
    followed = 0
    for case, position in dry_run.map.cases:
        registers = Registers(case.given)
        for tag, expected in case.expect.items():
            if expected.quality == describe(MISMATCH):
                continue  # `expect` checks other registers; a trace gets only those of its tag
            if dry_run.device.tags[tag].model.expr:
                continue  # the driver's trace ends before the expression
            data = _data(dry_run, tag, registers)
            value, quality = read_steps(dry_run.parts, DEVICE, tag, data)[1:]
            assert is_equal(value, expected.value), (position, tag)
            assert describe(quality) == expected.quality, (position, tag)
            followed += 1
        if case.sent:
            assert case.command is not None
            data = _data(dry_run, case.command.tag, registers)
            convert = dry_run.by.expressions.writes.get(f"{DEVICE}/{case.command.tag}", lambda v: v)
            trace = write_steps(dry_run.parts, DEVICE, case.command.tag, convert(case.command.value), data)
            sent = [bytes.fromhex(str(step.value)) for step in trace if step.name == "request"]
            assert sent == case.sent, position
    assert followed


def _data(dry_run: CompiledTestMap, tag: str, registers: Registers) -> bytes:
    model = dry_run.device.tags[tag].model
    assert isinstance(model, ModbusTag)
    (field,) = [
        part.fields[part.layout.index[tag]] for part in dry_run.parts.scans if tag in part.layout.index
    ]
    return registers.data(model.at.table, field.first, field.extent)


def test_registers_become_a_payload_step_by_step(tmp_path: Path) -> None:
    explanation = explain_json(tmp_path, "pump/flow", "--raw", "0x00 0x02")
    assert steps(explanation) == [
        ("register", "00 02"), ("raw", 2), ("expression", 120), ("quality", "good"),
    ]  # fmt: skip
    assert (explanation["value"], explanation["unit"], explanation["source"]) == (120, "l/h", "given")
    (message,) = explanation["messages"]
    assert (message["topic"], json.loads(message["payload"])) == ("a/pump/flow", {"v": 120.0, "x": None})
    assert (message["retain"], message["report"]) == (True, "when it changes")
    assert explain_json(tmp_path, "pump/speed", "--value", "1.5")["messages"][0]["report"] == (
        "when it changes by more than 0.5 rpm"
    )


def test_every_matching_rule_is_shown_with_binary_payloads_in_hex(tmp_path: Path) -> None:
    explanation = explain_json(tmp_path, "pump/mode", "--value", "auto")
    assert ("text", "auto") in steps(explanation)
    assert [message["topic"] for message in explanation["messages"]] == ["a/pump/mode", "b/pump/mode"]
    assert explanation["messages"][1]["payload"] == "81 A1 76 01"


def test_a_metric_is_shown_with_the_topic_of_its_device(tmp_path: Path) -> None:
    metric = explain_json(tmp_path, "pump/speed", "--value", "1.5")["messages"][1]
    assert (metric["topic"], metric["payload"]) == ("spBv1.0/north/DDATA/gw1/pump", "metric speed = 1.5")
    metric = explain_json(tmp_path, "pump/speed", "--raw", "7FC00000")["messages"][1]
    assert metric["payload"] == "metric speed = null, Quality 0 (bad/invalid)"
    topics = explain_json(tmp_path, "pump/mode", "--write", "auto")["topics"]
    assert topics == ["a/pump/mode/set", "spBv1.0/north/DCMD/gw1/pump"]


def test_invalid_marker_value_is_explained(tmp_path: Path) -> None:
    explanation = explain_json(tmp_path, "pump/flow", "--raw", "FFFF")
    assert steps(explanation)[1] == ("raw", 65535)
    assert {"name": "invalid", "how": 'the raw values 0xffff mean "no value"'} in explanation["steps"]
    assert (explanation.get("value"), explanation["quality"]) == (None, "bad/invalid")


def test_write_is_traced_to_its_requests_and_nothing_is_sent(tmp_path: Path) -> None:
    explanation = explain_json(tmp_path, "pump/flow", "--write", "120")
    assert steps(explanation) == [
        ("checks", "passed"), ("expression", 2), ("raw", 2), ("request", "06 00 02 00 02"),
    ]  # fmt: skip
    assert explanation["topics"] == ["a/pump/flow/set"]
    result = run_explain(tmp_path, "pump/flow", "--write", "120")
    assert result.exit_code == 0
    assert "function 06: write register 2 = 0002" in result.output
    assert result.output.endswith("nothing was sent\n")


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("pump/flow", "--write", "601"), "601.0 l/h is above 600 l/h"),
        (("pump/speed", "--write", "1"), "read-only"),
        (("pump/lamp", "--write", "true"), "this write depends on hr:6, which has not been read yet"),
        (("pump/power", "--write", "5"), "depends on hr:12, which has not been read yet"),
    ],
)
def test_write_that_would_be_rejected_shows_the_reason(
    words: tuple[str, ...], reason: str, tmp_path: Path
) -> None:
    assert reason in explain_json(tmp_path, *words)["refused"]
    assert run_explain(tmp_path, *words).exit_code == 1


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("pomp/flow", "--raw", "00"), "found no device 'pomp', expected"),
        (("pump/flaw", "--raw", "00"), "found no tag 'pump/flaw'"),
        (("pump/flow", "--raw", "00"), "found 1 bytes, expected 2 for the 1 registers of pump/flow"),
        (("pump/flow", "--raw", "zz"), "found 'zz', expected bytes in hexadecimal, such as '0x42 0x94'"),
        (("pump/flow", "--value", "x"), "found 'x', expected"),
        (("pump/flow", "--value", "1", "--write", "2"), "found value and write, expected one of them"),
        (("pump/flow",), "found no value to trace, expected --raw, --value or --write, or a running"),
        (("pump/total", "--value", "1"), "depends on earlier values"),
        (("all/sum", "--value", "1"), "which is calculated: expected no value, to see it live"),
    ],
)
def test_invalid_arguments_are_reported_with_what_was_expected(
    words: tuple[str, ...], reason: str, tmp_path: Path
) -> None:
    assert reason in str(run_explain(tmp_path, *words).exception)


def test_unreachable_gateway_is_reported_with_advice() -> None:
    url = f"http://127.0.0.1:{dead_port()}"
    done = CliRunner().invoke(cli, ["explain", "pump/flow", "--url", url])
    assert str(done.exception) == (
        f"no gateway responds at {url}: Connection refused. Use `--url` to set its address; "
        "`gateway explain pump/flow DIR` works without a running gateway"
    )


@pytest.mark.parametrize("columns", ["80", "120"])
def test_output_fits_the_terminal_and_topics_are_not_wrapped(columns: str) -> None:
    done = CliRunner().invoke(
        cli, ["explain", "boiler/burner", DEMO, "--raw", "01A9"], env={"COLUMNS": columns}
    )
    assert done.exit_code == 0
    lines = done.output.splitlines()
    assert max(map(len, lines)) <= int(columns)
    assert lines[0] == "boiler/burner  42.5 %  good  as given"
    assert "\N{RIGHTWARDS ARROW} plant/demo/boiler/burner" in lines


def test_payloads_are_not_wrapped_so_they_can_be_copied() -> None:
    done = CliRunner().invoke(cli, ["explain", "boiler/burner", DEMO, "--raw", "01A9"], env={"COLUMNS": "40"})
    payloads = [json.loads(line) for line in done.output.splitlines() if line.startswith("  {")]
    assert [payload["v"] for payload in payloads] == [42.5, {"burner": 42.5}]
