"""Discovered tags: how they are stored, merged with the configuration and reported."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import Report, check, load
from gateway.config.resolve.discovered_tags import (
    DeviceDiscovery,
    DiscoveredPath,
    discovered_tags_path,
    parse_discovered,
)
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

pytest.importorskip("asyncua", reason="links that read a server need it")

SITE = """\
version: 1
gateway: {name: gw1}
links:
  press: {driver: opcua, url: 10.0.0.30}
  mes: {driver: opcua, role: server, listen: 127.0.0.1}
uplinks: {broker: {kind: mqtt, url: "mqtt://10.0.0.1"}}
templates: {press: {match: "/**", defaults: {scan: normal}, tags: {mode: {at: /Mode, type: int}}}}
devices:
  p1: {link: press, use: press, tags: {temp: {unit: K, write: {}}, useless: null}}
  sums: {tags: {twice: {expr: p1/temp * 2}, all: {expr: "sum(p1/*)"}, four: {expr: twice * 2}}}
expose: [{link: mes, points: {"*/temp": {}}}]
publish: [{uplink: broker, match: p1/temp, topic: "{device}/{tag}"}]
"""
TEMP = {"at": "ns=1;s=t", "unit": "°C", "range": [0.0, 1e5]}


def check_site(folder: Path, discovered: bytes | None, site: str = SITE) -> Report:
    (folder / "gateway.yaml").write_text(site)
    if discovered is not None:
        discovered_tags_path(folder, "p1").parent.mkdir(exist_ok=True)
        discovered_tags_path(folder, "p1").write_bytes(discovered)
    return check(folder, kinds(state=folder))


def warning_heads(folder: Path, report: Report) -> list[str]:
    assert report.errors == ()
    return [line.removeprefix(f"{folder}/").partition(", expected")[0] for line in report.warnings]


def test_references_to_undiscovered_tags_are_only_warnings(tmp_path: Path) -> None:
    report = check_site(tmp_path, None)
    assert warning_heads(tmp_path, report) == [
        "gateway.yaml:9:3: found device p1, whose tags have not been discovered yet",
        (
            "gateway.yaml:10:17: found sums/twice, which is calculated from tags that have not been "
            "discovered yet"
        ),
        "gateway.yaml:10:45: found sums/all, which is calculated from tags that have not been discovered yet",
        (
            "gateway.yaml:10:71: found sums/four, which is calculated from tags that have not been "
            "discovered yet"
        ),
        "gateway.yaml:11:31: found '*/temp', which no tag matches",
        "gateway.yaml:12:28: found 'p1/temp', which no tag matches",
    ]
    assert report.site is not None
    compile_site(report.site)
    assert [*report.site.devices["p1"].tags] == ["mode"]


def test_configuration_is_merged_into_discovered_tags(tmp_path: Path) -> None:
    discovered = DeviceDiscovery({"temp": TEMP, "useless": {"at": "ns=1;s=u"}}, {"old": {"at": "ns=1;s=o"}})
    report = check_site(tmp_path, discovered.text("p1"))
    assert warning_heads(tmp_path, report) == [
        "found/p1.yaml:8:3: found old of p1, no longer present on the device"
    ]
    assert report.site is not None
    compile_site(report.site)
    device = report.site.devices["p1"]
    assert {name: str(tag.model.address()) for name, tag in device.tags.items()} == {
        "mode": "/Mode",
        "old": "ns=1;s=o",
        "temp": "ns=1;s=t",
    }
    assert device.found == {"old", "temp"}
    temp = device.tags["temp"].point
    assert (temp.unit, temp.low, temp.high, temp.writable) == ("K", 0, 100_000, True)
    assert [*report.site.devices["sums"].tags] == ["twice", "all", "four"]
    assert [exposed.point.name for rule in report.site.expose for exposed in rule.points] == ["p1/temp"]


@pytest.mark.parametrize(
    ("found", "warning"),
    [
        (b"tags: {temp: {at: ns=1;s=t, range: [2, 1]}}", "found/p1.yaml:1:36: found [2, 1]"),
        (b"tags: [", "found/p1.yaml:2:1: found invalid YAML"),
        (b"\xff", "found/p1.yaml:1:1: found the byte 0xff"),
        (b"tags: {other: {at: ns=1;s=t}}", "gateway.yaml:9:40: found tag temp, which p1 does not have"),
    ],
)
def test_errors_in_the_discovered_tags_file_are_only_warnings(
    tmp_path: Path, found: bytes, warning: str
) -> None:
    assert any(line.startswith(warning) for line in warning_heads(tmp_path, check_site(tmp_path, found)))


def test_changed_discovered_tags_change_the_configuration_version(tmp_path: Path) -> None:
    first = check_site(tmp_path, DeviceDiscovery({"temp": TEMP}).text("p1")).site
    assert first is not None
    assert first.sources.is_unchanged()
    discovered_tags_path(tmp_path, "p1").write_bytes(
        DeviceDiscovery({"temp": TEMP, "b": {"at": "i=2"}}).text("p1")
    )
    assert not first.sources.is_unchanged()
    second = load(tmp_path, kinds(state=tmp_path), before=first)
    assert second.version != first.version
    assert "b" in second.devices["p1"].tags


def test_tags_keep_their_names_and_vanished_tags_are_retained() -> None:
    first = DeviceDiscovery().updated([("a", {"at": "i=1"}), ("a", {"at": "i=2"}), ("b", {"at": "i=3"})])
    assert first.tags == {"a": {"at": "i=1"}, "a-2": {"at": "i=2"}, "b": {"at": "i=3"}}
    second = first.updated([("c", {"at": "i=4"}), ("a", {"at": "i=2", "unit": "K"})])
    assert second.tags == {"c": {"at": "i=4"}, "a-2": {"at": "i=2", "unit": "K"}}
    assert second.gone == {"a": {"at": "i=1"}, "b": {"at": "i=3"}}
    third = second.updated([("b", {"at": "i=5"}), ("x", {"at": "i=1"})])  # a new node at the old path
    assert third.tags == {"b": {"at": "i=5"}, "a": {"at": "i=1"}}
    assert [*third.gone] == ["a-2", "c"] or [*third.gone] == ["c", "a-2"]
    assert parse_discovered(third.text("p1")) == third


def found(**addresses: str) -> list[tuple[str, dict]]:
    return [
        (name, {"at": at, "discovered_at": DiscoveredPath(f"/P/{name}", at.startswith("s="))})
        for name, at in addresses.items()
    ]


@pytest.mark.parametrize("has_paths", [True, False])
def test_a_tag_follows_its_path_or_else_a_lasting_address(has_paths: bool) -> None:
    first = DeviceDiscovery().updated(found(a="i=1", b="i=2", c="s=c"))
    second = (first if has_paths else DeviceDiscovery(first.tags)).updated(found(new="i=1", b="i=3", d="s=c"))
    assert second.tags == {"new": {"at": "i=1"}, "b": {"at": "i=3"}, "c": {"at": "s=c"}}
    assert second.paths == {"new": "/P/new", "b": "/P/b", "c": "/P/d", "a": "/P/a" if has_paths else "/a"}
    assert parse_discovered(second.text("p1")) == second


def test_valid_parts_of_a_manually_edited_file_are_read() -> None:
    discovered = parse_discovered(b"tags: {a: {at: i=1}, b: {at: [i=2]}, c: {unit: bar}, d: 5}\ngone: x\n")
    assert discovered.updated([("b", {"at": "i=2"})]) == DeviceDiscovery(
        {"b": {"at": "i=2"}}, {"a": {"at": "i=1"}}
    )
