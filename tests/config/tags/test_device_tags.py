"""Devices share one copy of their template's tags, and each exposes them under its own name."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import ConfigErrors, load
from gateway.config.site import DeviceSpec, Site
from gateway.config.tags.device_tags import DeviceTags
from gateway.core.point import Layout, Point, TemplatePoints, ValueType
from gateway.pipeline.plan.kinds import kinds

SITE = """
version: 1
gateway: {name: g}
links: {plc: {driver: modbus, host: 127.0.0.1}}
templates:
  pump:
    tags:
      speed: {at: "hr:0", type: uint16, unit: rpm}
      power: {at: "hr:1", type: uint16}
      peak: {expr: max(power), every: 1h}
devices:
  a: {link: plc, unit: 1, use: pump}
  b: {link: plc, unit: 2, use: pump}
  c: {link: plc, unit: 3, use: pump, tags: {speed: {unit: 1/min}, own: {at: "co:9", type: bool}, peak: null}}
  d: {link: plc, unit: 4, use: pump, defaults: {description: Fourth}}
"""


def site(directory: Path, text: str = SITE) -> Site:
    (directory / "gateway.yaml").write_text(text)
    return load(directory, kinds())


def template_tags(device: DeviceSpec) -> object:
    assert isinstance(device.tags, DeviceTags)
    return device.tags.template_tags


def test_each_device_has_the_tags_of_its_template_under_its_own_name(tmp_path: Path) -> None:
    devices = site(tmp_path).devices
    assert template_tags(devices["a"]) is template_tags(devices["b"])
    for name in ("a", "b"):
        tags = devices[name].tags
        assert [(tag, spec.point.name) for tag, spec in tags.items()] == [
            (tag, f"{name}/{tag}") for tag in ("speed", "power", "peak")
        ]
        assert tags["speed"].path == ("devices", name, "tags", "speed")
        assert list(devices[name].as_read().tags) == ["speed", "power"]
    assert devices["a"].tags != devices["b"].tags
    assert devices["a"].tags == dict(devices["a"].tags)


def test_device_overrides_apply_only_to_that_device(tmp_path: Path) -> None:
    devices = site(tmp_path).devices
    units = {name: device.tags["speed"].point.unit for name, device in devices.items()}
    assert units == {"a": "rpm", "b": "rpm", "c": "1/min", "d": "rpm"}
    assert list(devices["c"].tags) == ["speed", "power", "own"]
    assert {spec.point.device for spec in devices["c"].tags.values()} == {"c"}
    assert [spec.point.description for spec in devices["d"].tags.values()] == ["Fourth"] * 3


def test_template_error_names_the_devices_that_use_it(tmp_path: Path) -> None:
    with pytest.raises(ConfigErrors, match="used by a, b") as raised:
        site(tmp_path, SITE.replace('"hr:1", type: uint16', '"hr:1", type: uint17'))
    assert len(raised.value.errors) == 1


def test_template_points_equal_points_written_for_the_device() -> None:
    bare = tuple([Point(device="", tag=tag, type=ValueType.INT) for tag in ("x", "y")])
    points, explicit = (
        TemplatePoints("d", bare),
        tuple([Point(device="d", tag=tag, type=ValueType.INT) for tag in ("x", "y")]),
    )
    assert (points, hash(points), list(points), points[1], points[:1]) == (
        explicit,
        hash(explicit),
        [*explicit],
        explicit[1],
        explicit[:1],
    )
    assert points != TemplatePoints("e", bare)
    first = Layout(device="d", scan="", points=points)
    second = Layout(device="e", scan="", points=TemplatePoints("e", bare), like=first)
    assert second.index is first.index
    assert (second.index, second.points[0].name) == ({"x": 0, "y": 1}, "e/x")
