"""`gateway points` lists what a remote peer needs to know about each tag."""

from __future__ import annotations

import csv
from pathlib import Path

from click.testing import CliRunner
from python_calamine import CalamineWorkbook

from gateway.cli.main import cli
from tests.drivers.browse_rig import site_of

SITE = """
version: 1
gateway: {name: gw1}
links:
  scada: {driver: dnp3, role: outstation, listen: "127.0.0.1:0", local: 10, masters: {one: 1}}
  centre: {driver: iec104, role: server, listen: "127.0.0.1:0"}
devices:
  pump:
    host: 127.0.0.1
    unit: 7
    tags:
      speed: {at: "hr:5", type: int16, unit: rpm, range: [0, 3000], description: "=Feed pump, speed"}
      mode: {at: "hr:6", type: uint16, enum: {0: "off", 1: auto}, write: {min: 0, max: 1}}
      starts: {at: "hr:7", type: uint16}
expose:
  - link: scada
    points:
      pump/speed: {at: "ai:12", expr: value / 60}
      pump/starts: {at: "ctr:1", clear: accept, event_class: 3}
  - link: centre
    common_address: 47
    points:
      pump/speed: {at: 100, type: float}
      pump/mode: {at: 200, type: scaled, write: true}
  - {link: centre, common_address: 48, points: {pump/speed: {at: 300, type: float}}}
"""


def signal_list_output(tmp_path: Path, *args: str) -> bytes:
    (tmp_path / "gateway.yaml").write_text(SITE)
    result = CliRunner().invoke(cli, ["points", str(tmp_path), *args])
    assert result.exit_code == 0, result.output
    return result.stdout_bytes


def test_each_tag_has_its_source_and_its_address_on_each_server(tmp_path: Path) -> None:
    rows = list(csv.DictReader(signal_list_output(tmp_path).decode().splitlines()))
    assert [row["tag"] for row in rows] == ["pump/speed", "pump/speed", "pump/mode", "pump/starts"]
    speed, speed_second, mode, starts = rows
    expected = {
        "unit": "rpm", "low": "0.0", "high": "3000.0", "protocol": "modbus", "station": "7",
        "address": "hr:5", "scada address": "ai:12", "scada class": "2", "centre common address": "47",
        "centre address": "100",
    }  # fmt: skip
    assert expected.items() <= speed.items()
    assert (
        speed_second["centre common address"],
        speed_second["centre address"],
        speed_second["scada address"],
    ) == (
        "48",
        "300",
        "",
    )
    assert (mode["write"], mode["texts"], mode["centre command address"]) == (
        "0 to 1",
        "0 off, 1 auto",
        "200",
    )
    assert (starts["scada address"], starts["scada class"]) == ("ctr:1", "3"), (
        "the address and class that masters see"
    )


def test_a_description_is_not_exported_as_a_formula(tmp_path: Path) -> None:
    (row, *_) = csv.DictReader(signal_list_output(tmp_path).decode().splitlines())
    assert row["description"] == "'=Feed pump, speed"
    out = tmp_path / "points.xlsx"
    signal_list_output(tmp_path, "--format", "xlsx", "--out", str(out))
    heads, first, *_ = (
        CalamineWorkbook.from_path(out).get_sheet_by_index(0, load_merged_cells=False).to_python()
    )
    cells = dict(zip(heads, first, strict=True))
    assert (cells["description"], cells["high"]) == ("=Feed pump, speed", 3000.0)


def test_mqtt_tags_have_their_topic_and_field_as_address(tmp_path: Path) -> None:
    tags = {
        "other": {"topic": "./state", "at": "c"},
        "bare": {"topic": "./on"},
        "payload": {},
    }
    site_of(tmp_path, {"driver": "mqtt", "url": "mqtt://127.0.0.1"}, {"topic": "pump"}, tags)
    result = CliRunner().invoke(cli, ["points", str(tmp_path)])
    assert result.exit_code == 0, result.output
    rows = list(csv.DictReader(result.stdout.splitlines()))
    assert {(row["protocol"], row["link"]) for row in rows} == {("mqtt", "line")}
    assert [row["address"] for row in rows] == ["{topic}/state c", "{topic}/on", ""]
