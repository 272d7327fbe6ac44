"""Compiled bridges: cycles are reported in full, expressions are inverted for writes, and routes are stable
across a reload.
"""

from __future__ import annotations

from pathlib import Path

from tests.pipeline.plan.site_rig import compile_config, compile_error


def test_a_pattern_makes_a_route_for_each_point(tmp_path: Path) -> None:
    plan = compile_config(tmp_path, '{from: "a-*/x", to: "b-*/x"}').bridges
    (stream,), (bridge,) = plan.streams, plan.bridges
    assert stream.lane is None
    routes = {
        (route.source.name, route.target.name)
        for columns in bridge.routes.values()
        for column_routes in columns.values()
        for route in column_routes
    }
    assert routes == {("a-1/x", "b-1/x"), ("a-2/x", "b-2/x")}


def test_cycles_are_rejected(tmp_path: Path) -> None:
    forward = "{from: a-1/x, to: b-1/x}"
    assert compile_error(tmp_path, forward, "{from: b-1/x, to: a-1/x}") == (
        "gateway.yaml:18:23: found a cycle: a-1/x → b-1/x → a-1/x, "
        "expected no value that is bridged back to its source"
    )
    assert "a cycle: a-1/x → b-1/x → a-1/x," in compile_error(
        tmp_path, "{from: a-1/x, to: b-1/x, expr: value + 1}", "{from: b-1/x, to: a-1/x}"
    ), "with an expression too"
    assert "a cycle: a-1/x → b-1/x → a-2/y → a-1/x," in compile_error(
        tmp_path, forward, "{from: b-1/x, to: a-2/y}", "{from: a-2/y, to: a-1/x}"
    )
    assert "a cycle: sum/all → a-1/x → sum/all," in compile_error(tmp_path, "{from: sum/all, to: a-1/x}")
    assert "a cycle: a-1/x → b-1/x → b-1/again → a-1/x," in compile_error(
        tmp_path, forward, "{from: b-1/again, to: a-1/x}"
    ), "two names of one register"
    assert "a cycle: a-1/x → b-1/x → a-1/x," in compile_error(
        tmp_path, "{from: a-1/x, to: b-2/x, quality: b-1/x}", "{from: b-1/x, to: a-1/x}"
    ), "the quality too"
    compile_config(tmp_path, forward, "{from: b-1/x, to: a-2/y}", "{from: a-2/x, to: b-2/x}")  # no cycle


def test_a_bridge_to_itself_is_rejected(tmp_path: Path) -> None:
    assert "a cycle: a-1/x → a-1/x," in compile_error(tmp_path, "{from: a-1/x, to: a-1/x}")


def test_write_is_rejected_for_an_expression_that_cannot_be_inverted(tmp_path: Path) -> None:
    to = "to: {point: 'hmi/hr:0', unit: 1, type: float32, write: true}"
    (inverse,) = compile_config(
        tmp_path, f"{{from: a-1/x, {to}, expr: value / 4 + 1}}"
    ).bridges.inverses.values()
    assert (inverse.device, inverse.tag, inverse.convert(3.5)) == ("a-1", "x", 10)
    for expr in ("value * value", "value + a-1/y"):
        line = compile_error(tmp_path, f"{{from: a-1/x, {to}, expr: {expr}}}")
        assert f"write for '{expr}', which cannot be inverted" in line
        assert line.startswith("gateway.yaml:18:"), line


def test_invalid_expression_is_reported_with_its_location(tmp_path: Path) -> None:
    assert compile_error(tmp_path, "{from: a-1/x, to: b-1/x, expr: value + nothing}").startswith(
        "gateway.yaml:18:36: found the name 'nothing' at character 9"
    )
    to = "to: {point: 'hmi/hr:0', unit: 1, type: float32}"
    line = compile_error(tmp_path, f"{{from: a-1/x, {to}, expr: value +}}")
    assert line.startswith("gateway.yaml:18:74:"), line


def test_values_calculated_by_bridges_are_not_published(tmp_path: Path) -> None:
    text = "{from: a-1/x, to: b-1/x, expr: value * 2}\nuplinks: {u: {kind: mqtt, url: 'mqtt://h'}}\n"
    rule = "publish:\n  - {match: '*/*', uplink: u, topic: 'x/{device}/{tag}'}"
    result = compile_config(tmp_path, text + rule)
    from gateway.pipeline.plan.subscriptions import columns_of, subscriptions_of

    (subscription,) = subscriptions_of(result.site)
    published = {
        layout.device for of_lane in columns_of(subscription, result.layouts).values() for layout in of_lane
    }
    assert published == {"a-1", "a-2", "b-1", "b-2", "sum"}
    assert "bridge:a-1" in {layout.device for layout in result.layouts}


def test_unchanged_route_is_equal_after_a_reload(tmp_path: Path) -> None:
    line = "{from: a-1/x, to: b-1/x, expr: value + 1}"
    before = compile_config(tmp_path, line).bridges
    after = compile_config(tmp_path, "{from: a-2/x, to: b-2/x}", line).bridges
    first = [list(columns.values()) for columns in before.bridges[0].routes.values()]
    assert first == [list(columns.values()) for columns in after.bridges[1].routes.values()]
    assert before.streams[0].name == after.streams[1].name
