"""Bridges of a configuration: circles named whole, ways back, and what stays the same over a reload."""

from __future__ import annotations

from pathlib import Path

from tests.pipeline.plan.site_rig import compiled, fault


def test_a_pattern_makes_a_route_for_each_point(tmp_path: Path) -> None:
    plan = compiled(tmp_path, '{from: "a-*/x", to: "b-*/x"}').bridges
    (stream,), (bridge,) = plan.streams, plan.bridges
    assert stream.lane is None
    routes = {
        (route.source.name, route.target.name)
        for columns in bridge.routes.values()
        for found in columns.values()
        for route in found
    }
    assert routes == {("a-1/x", "b-1/x"), ("a-2/x", "b-2/x")}


def test_no_value_comes_back_to_where_it_started(tmp_path: Path) -> None:
    there = "{from: a-1/x, to: b-1/x}"
    assert fault(tmp_path, there, "{from: b-1/x, to: a-1/x}") == (
        "gateway.yaml:18:23: found a circle: a-1/x → b-1/x → a-1/x, "
        "expected no value that comes back to where it started"
    )
    assert "a circle: a-1/x → b-1/x → a-1/x," in fault(
        tmp_path, "{from: a-1/x, to: b-1/x, expr: value + 1}", "{from: b-1/x, to: a-1/x}"
    ), "with an expression too"
    assert "a circle: a-1/x → b-1/x → a-2/y → a-1/x," in fault(
        tmp_path, there, "{from: b-1/x, to: a-2/y}", "{from: a-2/y, to: a-1/x}"
    )
    assert "a circle: sum/all → a-1/x → sum/all," in fault(tmp_path, "{from: sum/all, to: a-1/x}")
    assert "a circle: a-1/x → b-1/x → b-1/again → a-1/x," in fault(
        tmp_path, there, "{from: b-1/again, to: a-1/x}"
    ), "two names of one register"
    assert "a circle: a-1/x → b-1/x → a-1/x," in fault(
        tmp_path, "{from: a-1/x, to: b-2/x, quality: b-1/x}", "{from: b-1/x, to: a-1/x}"
    ), "the quality too"
    compiled(tmp_path, there, "{from: b-1/x, to: a-2/y}", "{from: a-2/x, to: b-2/x}")  # none


def test_a_bridge_to_itself(tmp_path: Path) -> None:
    assert "a circle: a-1/x → a-1/x," in fault(tmp_path, "{from: a-1/x, to: a-1/x}")


def test_what_cannot_be_turned_around_takes_no_writes(tmp_path: Path) -> None:
    to = "to: {point: 'hmi/hr:0', unit: 1, type: float32, write: true}"
    (way,) = compiled(tmp_path, f"{{from: a-1/x, {to}, expr: value / 4 + 1}}").bridges.inverses.values()
    assert (way.device, way.tag, way.convert(3.5)) == ("a-1", "x", 10)
    for expr in ("value * value", "value + a-1/y"):
        line = fault(tmp_path, f"{{from: a-1/x, {to}, expr: {expr}}}")
        assert f"write for '{expr}', which cannot be reversed" in line
        assert line.startswith("gateway.yaml:18:"), line


def test_a_wrong_expression_is_told_where_it_is(tmp_path: Path) -> None:
    assert fault(tmp_path, "{from: a-1/x, to: b-1/x, expr: value + nothing}").startswith(
        "gateway.yaml:18:36: found the name 'nothing' at character 9"
    )
    to = "to: {point: 'hmi/hr:0', unit: 1, type: float32}"
    line = fault(tmp_path, f"{{from: a-1/x, {to}, expr: value +}}")
    assert line.startswith("gateway.yaml:18:74:"), line


def test_what_bridges_calculate_is_no_rules_business(tmp_path: Path) -> None:
    text = "{from: a-1/x, to: b-1/x, expr: value * 2}\nuplinks: {u: {kind: mqtt, url: 'mqtt://h'}}\n"
    rule = "publish:\n  - {match: '*/*', uplink: u, topic: 'x/{device}/{tag}'}"
    made = compiled(tmp_path, text + rule)
    from gateway.pipeline.plan.subscriptions import columns_of, kept_of

    (kept,) = kept_of(made.site)
    published = {layout.device for of_lane in columns_of(kept, made.layouts).values() for layout in of_lane}
    assert published == {"a-1", "a-2", "b-1", "b-2", "sum"}
    assert "bridge:a-1" in {layout.device for layout in made.layouts}


def test_a_route_that_says_the_same_is_the_same_after_a_reload(tmp_path: Path) -> None:
    line = "{from: a-1/x, to: b-1/x, expr: value + 1}"
    before = compiled(tmp_path, line).bridges
    after = compiled(tmp_path, "{from: a-2/x, to: b-2/x}", line).bridges
    first = [list(columns.values()) for columns in before.bridges[0].routes.values()]
    assert first == [list(columns.values()) for columns in after.bridges[1].routes.values()]
    assert before.streams[0].name == after.streams[1].name
