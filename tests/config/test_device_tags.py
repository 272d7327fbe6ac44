"""What devices of a template say of their tags is there once, and each device has them as its own."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.device_tags import DeviceTags
from gateway.config.load import ConfigErrors, load
from gateway.config.site import DeviceSpec, Site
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


def shared(device: DeviceSpec) -> object:
    assert isinstance(device.tags, DeviceTags)
    return device.tags.of_template


def test_each_device_has_the_tags_of_its_template_under_its_own_name(tmp_path: Path) -> None:
    devices = site(tmp_path).devices
    assert shared(devices["a"]) is shared(devices["b"])
    for name in ("a", "b"):
        tags = devices[name].tags
        assert [(tag, one.point.name) for tag, one in tags.items()] == [
            (tag, f"{name}/{tag}") for tag in ("speed", "power", "peak")
        ]
        assert tags["speed"].path == ("devices", name, "tags", "speed")
        assert list(devices[name].as_read().tags) == ["speed", "power"]
    assert devices["a"].tags != devices["b"].tags
    assert devices["a"].tags == dict(devices["a"].tags)


def test_what_a_device_says_itself_is_its_own(tmp_path: Path) -> None:
    devices = site(tmp_path).devices
    units = {name: device.tags["speed"].point.unit for name, device in devices.items()}
    assert units == {"a": "rpm", "b": "rpm", "c": "1/min", "d": "rpm"}
    assert list(devices["c"].tags) == ["speed", "power", "own"]
    assert {one.point.device for one in devices["c"].tags.values()} == {"c"}
    assert [one.point.description for one in devices["d"].tags.values()] == ["Fourth"] * 3


def test_a_fault_of_a_template_names_the_devices_that_use_it(tmp_path: Path) -> None:
    with pytest.raises(ConfigErrors, match="used by a, b") as found:
        site(tmp_path, SITE.replace('"hr:1", type: uint16', '"hr:1", type: uint17'))
    assert len(found.value.errors) == 1


def test_points_of_a_template_are_as_if_they_were_written_for_the_device() -> None:
    bare = tuple([Point(device="", tag=tag, type=ValueType.INT) for tag in ("x", "y")])
    points, own = (
        TemplatePoints("d", bare),
        tuple([Point(device="d", tag=tag, type=ValueType.INT) for tag in ("x", "y")]),
    )
    assert (points, hash(points), list(points), points[1], points[:1]) == (
        own,
        hash(own),
        [*own],
        own[1],
        own[:1],
    )
    assert points != TemplatePoints("e", bare)
    first = Layout(device="d", scan="", points=points)
    second = Layout(device="e", scan="", points=TemplatePoints("e", bare), like=first)
    assert second.index is first.index
    assert (second.index, second.points[0].name) == ({"x": 0, "y": 1}, "e/x")
