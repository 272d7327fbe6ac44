"""Tests of `what-if`: the values that calculated tags would have for other inputs."""

from __future__ import annotations

from pathlib import Path

from click.testing import CliRunner, Result

from gateway.cli.main import cli
from gateway.core.quality import BAD, COMM_LOST
from gateway.features.explain.what_if import Change, what_if
from tests.api.fake_source import FakeSource, point
from tests.pipeline.plan.virtual_rig import SITE, compile_config
from tests.terminal.table_rig import serve_http

TAGS = (
    "sum: {expr: pump-1/u + pump-2/u}",
    "half: {expr: sum / 2}",
    "rarely: {expr: pump-1/u * 10, scan: slow}",
    "other: {expr: pump-2/max + 1}",
    "energy: {expr: prev + pump-1/u, start: 0}",
    "cost: {expr: energy * 2}",
    "strange: {expr: outlier(pump-1/u)}",
)
NOW = {
    "pump-1/u": (1, 0),
    "pump-1/i": (0, 0),
    "pump-1/on": (True, 0),
    "pump-2/u": (2, 0),
    "pump-2/max": (0, 0),
    "hall/sum": (3.0, 0),
    "hall/half": (1.5, 0),
    "hall/rarely": (10.0, 0),
    "hall/other": (1.0, 0),
    "hall/energy": (50.0, 0),
    "hall/cost": (100.0, 0),
    "hall/strange": (0.5, 0),
}


def test_dependent_tags_are_recalculated(tmp_path: Path) -> None:
    plan = compile_config(tmp_path, *TAGS).virtual
    result = what_if(plan, NOW, {"pump-1/u": 5})
    assert set(result.changes) == {
        Change("hall/sum", (3.0, 0), (7.0, 0)),
        Change("hall/half", (1.5, 0), (3.5, 0)),
        Change("hall/rarely", (10.0, 0), (50.0, 0)),
    }
    assert result.unknown == ("hall/energy", "hall/cost", "hall/strange")


def test_calculated_tags_can_be_overridden(tmp_path: Path) -> None:
    plan = compile_config(tmp_path, *TAGS).virtual
    assert what_if(plan, NOW, {"hall/sum": 8.0}).changes == (Change("hall/half", (1.5, 0), (4.0, 0)),)
    assert what_if(plan, NOW, {"hall/energy": 1.0}).changes == (Change("hall/cost", (100.0, 0), (2.0, 0)),)


def test_bad_values_stay_bad(tmp_path: Path) -> None:
    plan, lost = compile_config(tmp_path, *TAGS).virtual, (None, BAD | COMM_LOST)
    now = NOW | {"pump-2/u": lost, "hall/sum": lost, "hall/half": lost}
    assert [change.tag for change in what_if(plan, now, {"pump-1/u": 5}).changes] == ["hall/rarely"]


OVER_TIME = (
    "peak: {expr: max(pump-1/u), every: 1h}",
    "month: {expr: max(peak), every: month}",
    "rest: {expr: 100 - peak}",
    'high: {expr: "share(pump-1/u > 4)", over: 1h}',
    "batch: {expr: count(pump-2/u), while: pump-1/on}",
    "away: {expr: max(pump-2/u), every: 1h}",
)


def test_window_tags_and_their_dependents_are_listed_as_unknown(tmp_path: Path) -> None:
    site = compile_config(tmp_path, *OVER_TIME)
    result = what_if(site.virtual, NOW, {"pump-1/u": 5}, site.windows)
    assert (result.changes, set(result.unknown)) == (
        (),
        {"hall/peak", "hall/month", "hall/rest", "hall/high"},
    )
    assert what_if(site.virtual, NOW, {"pump-1/u": 3}, site.windows).unknown.count("hall/high") == 0
    assert what_if(site.virtual, NOW, {"pump-1/on": False}, site.windows).unknown == ("hall/batch",)
    result = what_if(site.virtual, NOW | {"hall/peak": (1.0, 0)}, {"hall/peak": 40.0}, site.windows)
    assert result.changes == (Change("hall/rest", (99.0, 0), (60.0, 0)),)
    assert result.unknown == ("hall/month",)


def test_bridge_output_is_shown(tmp_path: Path) -> None:
    bridge = "bridge: [{from: pump-1/u, to: pump-2/max, expr: value * 2}]\n"
    site = compile_config(
        tmp_path,
        *OVER_TIME,
        site=bridge + SITE.replace('"hr:1", type: uint16', '"hr:1", type: uint16, write: {}'),
    )
    result = what_if(site.virtual, NOW, {"pump-1/u": 5}, site.windows)
    assert [(change.tag, change.after) for change in result.changes] == [
        ("bridge:pump-1/u = value * 2 as int", (10, 0))
    ]


def test_command_queries_a_running_gateway(tmp_path: Path) -> None:
    compile_config(tmp_path, *TAGS, *OVER_TIME)
    source = FakeSource()
    source.point_list = [point(name, value) for name, (value, _) in NOW.items()]
    with serve_http(source) as url:

        def run_what_if(assignment: str) -> Result:
            return CliRunner().invoke(cli, ["what-if", assignment, "--config", str(tmp_path), "--url", url])

        lines = [line.split() for line in run_what_if("pump-1/u=5").output.splitlines()]
        assert ["hall/sum", "3", "\N{RIGHTWARDS ARROW}", "7"] in lines
        assert "hall/peak would change too, but depends on earlier values".split() in lines
        assert lines[-1] == ["nothing", "was", "written"]
        assert "found no tag 'pump-1/uu', expected" in str(run_what_if("pump-1/uu=5").exception)
