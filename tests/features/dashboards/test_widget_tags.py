"""The kinds and scales that are suggested for tags, and the dashboards of the demos and the manual."""

from __future__ import annotations

import json
import re

import pytest

from gateway.api.management.tags.catalogue import _shown_decimals
from gateway.config.tag import Tag
from gateway.config.tags.tag_spec import TagSpec
from gateway.core.point import Point, ValueType
from gateway.features.dashboards.tags import default_scale
from gateway.features.demo.sample_dashboard import install_dashboard
from gateway.pipeline.plan.presentation import _bare_tag
from tests.features.dashboards.dashboard_rig import DashboardRig
from tests.system.waiting import ROOT

SITE = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
devices:
  oven:
    link: plc
    unit: 1
    tags:
      count: {at: "hr:0", type: uint16}
      heat: {at: "hr:1", type: float32, alarm: {low: 20, high: 150}}
      fill: {at: "hr:3", type: uint16, range: [10, 30]}
      target: {at: "hr:4", type: uint16, write: {min: 40, max: 90}}
      mode: {at: "hr:5", type: uint16, enum: {0: idle, 1: baking}}
      serial: {at: "hr:6", type: string, length: 4}
      door: {at: "di:0"}
"""


def test_each_tag_gets_a_suitable_kind_and_scale(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    names = [f"oven/{tag}" for tag in ("count", "heat", "fill", "target", "mode", "serial", "door", "gone")]
    with DashboardRig(tmp_path, config=tmp_path) as rig:
        tags = {tag["name"][5:]: tag for tag in rig.request("GET /dashboard-tags", tag=names)[1]["tags"]}
    assert {name: tag["kinds"][0] for name, tag in tags.items()} == {
        "count": "value",
        "heat": "gauge",
        "fill": "gauge",
        "target": "setpoint",
        "mode": "state",
        "serial": "value",
        "door": "state",
    }
    scales = [(tags[name]["low"], tags[name]["high"]) for name in ("count", "heat", "fill", "target")]
    assert scales == [(0, 100), (0, 200), (10, 30), (40, 90)]
    assert {limit["condition"]: limit["value"] for limit in tags["heat"]["limits"]} == {
        "low": 20,
        "high": 150,
    }


@pytest.mark.parametrize("limits", [[0], [-18], [-5, 5], [0.003], [1e9], [2, 8]])
def test_the_default_scale_contains_the_limits(limits):
    low, high = default_scale(None, None, limits)
    assert low <= min(limits) <= max(limits) < high


@pytest.mark.parametrize(("folder", "config"), [("demo", "demo"), ("demo/whole_plant", "plant")])
def test_a_demo_dashboard_shows_only_tags_of_its_demo(tmp_path, folder, config):
    install_dashboard(ROOT / "gateway/features" / folder / "dashboard.json", tmp_path)
    with DashboardRig(tmp_path, config=ROOT / "configs" / config) as rig:
        [name] = rig.names()
        dashboard = rig.request(f"GET /dashboards/{name.replace(' ', '%20')}")[1]
    kinds = {tag["name"]: {"value", *tag["kinds"]} for tag in dashboard["tags"]}
    assert kinds
    for widget in dashboard["widgets"]:
        assert all(widget["kind"] in kinds[tag] for tag in widget.get("tags", ())), widget


def test_the_example_of_the_manual_can_be_imported(rig):
    [text] = re.findall(r"```json\n(.*?)```", (ROOT / "docs/operate/dashboards.md").read_text(), re.DOTALL)
    assert rig.request("POST /dashboards", json.loads(text))[0] == 201


def test_a_plug_in_keeps_its_own_key_decimals():
    class ScaledTag(Tag):
        decimals: int = 0

    point = Point(device="scale", tag="mass", type=ValueType.FLOAT)
    old, new = (TagSpec(name="mass", model=ScaledTag(decimals=count), point=point) for count in (1, 12))
    assert _bare_tag(old) != _bare_tag(new), "the driver must get the change"
    assert _shown_decimals({"mass": new}) == {}
