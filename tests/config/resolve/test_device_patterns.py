"""Device patterns: how discovered devices are named, stored, merged and compiled."""

from __future__ import annotations

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from gateway.config.load import ConfigErrors, check, load
from gateway.config.resolve.device_patterns import (
    describe_patterns,
    device_name,
    format_stored,
    parse_stored,
    stored_path,
)
from gateway.config.values import is_name
from gateway.pipeline.plan.compiled import Link, compile_site, fingerprint
from gateway.pipeline.plan.kinds import kinds

SITE = """\
version: 1
gateway: {name: gw1}
links:
  sensors: {driver: mqtt, url: "mqtt://127.0.0.1"}
  scada: {driver: modbus, role: server, listen: "127.0.0.1:0"}
uplinks: {broker: {kind: mqtt, url: "mqtt://127.0.0.1"}}
templates: {sensor: {tags: {t: {at: t, alarm: {high: 8}}}}}
publish: [{uplink: broker, match: "room-*/t", topic: "out/{area}/{device}"}]
devices:
  room: {link: sensors, topic: z/+, exclude: z/bridge, use: sensor, attributes: {area: north}}
  all: {tags: {total: {expr: "sum(room-*/t)"}}}
"""


def write(folder, topics=None, site=SITE):
    (folder / "gateway.yaml").write_text(site)
    if topics is not None:
        stored_path(folder, "room").parent.mkdir(parents=True, exist_ok=True)
        stored = {name: {"topic": topic} for name, topic in topics.items()}
        stored_path(folder, "room").write_bytes(format_stored("room", stored))
    return check(folder, kinds(state=folder))


def test_references_to_undiscovered_devices_are_only_warnings(tmp_path):
    report = write(tmp_path)
    assert report.errors == ()
    assert "'room-*/t', which no tag matches" in "".join(report.warnings)
    assert "all/total, which is calculated from tags that have not been discovered" in "".join(
        report.warnings
    )
    assert compile_site(report.site).layouts == []
    assert [*describe_patterns(report.site, tmp_path)] == ["room: 0 of at most 200 devices discovered so far"]
    misspelled = write(tmp_path, site=SITE.replace('"room-*/t"', '"rom-*/t"'))
    assert "'rom-*/t', which no tag matches" in misspelled.errors[0]


def test_stored_devices_are_ordinary_devices(tmp_path):
    version = write(tmp_path).site.version
    report = write(tmp_path, {"room-a": "z/a", "cellar": "z/b"})
    assert (report.errors, report.warnings) == ((), ())
    device = report.site.devices["cellar"]
    assert (device.pattern, device.model.topic, device.attributes["area"]) == ("room", "z/b", "north")
    assert device.tags["t"].model.alarm is not None
    assert {layout.device for layout in compile_site(report.site).layouts} == {"room-a", "cellar", "all"}
    assert report.site.version != version


@pytest.mark.parametrize(
    ("name", "topic", "warning"),
    [
        ("room-b", "z/bridge", "which room does not cover"),
        ("room-b", "y/b", "which room does not cover"),
        ("room-b", "z/+", "which room does not cover"),
        ("room-b", "z/{device}", "which room does not cover"),
        ("room-b", 7, "which room does not cover"),
        ("room b", "z/b", "as a device's name"),
        ("all", "z/b", "the name all, which another device has"),
    ],
)
def test_invalid_stored_device_is_skipped_alone(tmp_path, name, topic, warning):
    report = write(tmp_path, {"room-a": "z/a", name: topic})
    [line] = report.warnings
    assert "found/devices/room.yaml:5:3" in line
    assert warning in line
    assert [name for name, device in report.site.devices.items() if device.pattern] == ["room-a"]


@pytest.mark.parametrize("data", [b"", b"\xff", b"devices: [", b"devices: {room-a: 1}"])
def test_damaged_file_does_not_prevent_the_start(tmp_path, data):
    write(tmp_path, {})
    stored_path(tmp_path, "room").write_bytes(data)
    assert [*load(tmp_path, kinds(state=tmp_path)).devices] == ["all"]
    assert parse_stored(data) == {}


def test_configured_device_replaces_the_discovered_one(tmp_path):
    site = SITE + "  freezer: {link: sensors, topic: z/b, use: sensor}\n"
    report = write(tmp_path, {"room-a": "z/a", "room-b": "z/b"}, site)
    assert [*report.site.devices] == ["all", "freezer", "room-a"]
    assert compile_site(report.site).links["sensors"].filters == ["z/+"]


def test_link_keeps_running_and_only_unchanged_devices_keep_their_layouts(tmp_path):
    site = write(tmp_path, {"room-a": "z/a", "room-b": "z/b"}).site
    parts = compile_site(site).links["sensors"]
    known = {"sensors": Link(site.links["sensors"], fingerprint(site, "sensors"), parts, None)}
    compiled = compile_site(write(tmp_path, {"room-b": "z/b", "room-c": "z/c"}).site, known=known)
    assert compiled.adapted == {"sensors"}
    assert compiled.links["sensors"].layouts[0] is parts.layouts[1]
    moved = write(tmp_path, {"room-a": "z/b"}).site
    changed = write(tmp_path, {"room-a": "z/a"}, SITE.replace("at: t,", "at: u,")).site
    for other in (moved, changed):
        compiled = compile_site(other, known=known)
        assert compiled.adapted == {"sensors"}
        assert not {*compiled.links["sensors"].layouts} & {*parts.layouts}


def test_stride_over_discovered_devices_is_refused(tmp_path):
    site = SITE + 'expose: [{link: scada, points: {"room-*/t": {at: "hr:0:float32", stride: 2}}}]\n'
    errors = write(tmp_path, site=site).errors
    assert any("addresses would shift" in error for error in errors)


@pytest.mark.parametrize(
    ("old", "new", "found"),
    [
        ("at: t,", 'at: t, topic: "x/{device}",', "{device} in 'x/{device}'"),
        ("at: t,", 'at: t, topic: "{topic}-state",', "a topic that becomes 'z/+-state'"),
        ("at: t,", "at: t, topic: fixed,", "wildcards that no tag uses"),
        ("topic: z/+", 'topic: "z/#", availability: "{topic}-up"', "becomes 'z/#-up' for availability"),
        ("topic: z/+", 'topic: z/+, prefix: "a/"', "the start of a name"),
    ],
)
def test_pattern_that_cannot_work_is_refused(tmp_path, old, new, found):
    write(tmp_path, site=SITE.replace(old, new))
    with pytest.raises(ConfigErrors) as caught:
        compile_site(load(tmp_path, kinds(state=tmp_path)))
    assert found in str(caught.value)


@settings(max_examples=40)
@given(st.sampled_from(["", "room-", "é" * 48]), st.text())
@example("", "../..")
@example("", "007")
@example("room-", "温" * 500)
def test_names_are_valid_and_unique_and_survive_the_file(prefix, label):
    stored = {}
    for _ in range(3):
        stored[device_name(prefix, label, stored)] = {"topic": label}
    assert len(stored) == 3
    assert all(is_name(name) and len(name.encode()) < 200 for name in stored)
    assert parse_stored(format_stored("room", stored)) == stored


def test_names_stay_readable():
    assert device_name("z-", "Küche / Fenster 1", ()) == "z-Küche-Fenster-1"
