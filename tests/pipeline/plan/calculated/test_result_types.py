"""An expression that is true or false needs no `result`, and every number is a float."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import ConfigErrors, load
from gateway.core.point import ValueType
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.plan.virtual_rig import ConfiguredHub, compile_config

RESULTS = {
    "pump-1/on": True,
    "(alias)": True,
    "not pump-1/on": False,
    "pump-1/u - 1 > 2e-3": True,
    "pump-1/on ^ alias": False,
    "alias if pump-1/i > 0 else False": True,
    "fallback(pump-1/on, False)": True,
    "any(pump-*/on)": True,
    "count(good(pump-1/*)) == 3": True,
    "bit(pump-1/u, 1)": True,
    "pump-1/u": 6.0,
    "pump-1/u & 3": 2.0,
    "1 if alias else 0": 1.0,
    "int(pump-1/u > 1)": 1.0,
    "count(pump-*/on)": 1.0,
}
TEMPLATE = """\
version: 1
gateway: {name: gw1}
links: {plc: {driver: modbus, host: 10.0.0.11}}
templates:
  pump: {tags: {fault: {at: "hr:0", type: uint16}, shown: {expr: fault}}}
devices:
  a: {link: plc, unit: 1, use: pump}
  b: {link: plc, unit: 2, use: pump, tags: {fault: {expr: value > 0}}}
  hall:
    tags:
      copy: {expr: source/it}
      "1": {expr: b/shown}
      one: {expr: 1 if b/shown else 0}
  source: {link: plc, unit: 3, tags: {it: {at: %s}}}
"""


def test_the_result_is_a_boolean_or_a_float(tmp_path: Path) -> None:
    tags = [f"t{number}: {{expr: '{expr}'}}" for number, expr in enumerate(RESULTS)]
    latch = "latch: {expr: prev if pump-1/u > 9 else alias, start: false}"
    plant = ConfiguredHub(tmp_path, *tags, latch, "alias: {expr: pump-1/on, alarm: {when: true}}")
    plant.read("pump-1", 6, 1, True)
    found = {expr: plant.current(f"hall/t{number}")[0] for number, expr in enumerate(RESULTS)}
    assert repr(found) == repr(RESULTS)
    assert plant.current("hall/latch")[0] is True


def test_the_type_follows_the_input_in_each_device_of_a_template_and_at_each_reload(tmp_path: Path) -> None:
    site = None
    for address, is_boolean in (('"co:0"', True), ('"hr:0", type: uint16', False), ('"co:0"', True)):
        (tmp_path / "gateway.yaml").write_text(TEMPLATE % address)
        site = load(tmp_path, kinds(), before=site)
        points = [point for layout in compile_site(site).virtual.layouts for point in layout.points]
        booleans = {point.name for point in points if point.type is ValueType.BOOL}
        assert booleans == {"b/shown", "hall/1", *["hall/copy"] * is_boolean}


@pytest.mark.parametrize(
    ("tag", "error"),
    [
        ("{expr: pump-1/on, range: [0, 1]}", r":\d+:\d+: found range on a bool tag"),
        ("{expr: pump-1/on, alarm: {high: 1}}", "bool"),
        ("{expr: pump-1/u, alarm: {when: true}}", "high or low"),
        ("{expr: pump-1/on, result: float}", "returns a boolean, expected a number"),
        ("{expr: pump-1/on, write: {}}", "write on a calculated tag"),
        ("{expr: pump-1/off}", "the name 'pump-1/off'"),
        ("{expr: it}", "a cycle"),
        ("{expr: pump-1/on >}", "invalid syntax"),
    ],
)
def test_keys_must_fit_the_type(tmp_path: Path, tag: str, error: str) -> None:
    with pytest.raises(ConfigErrors, match=error):
        compile_config(tmp_path, f"it: {tag}")
