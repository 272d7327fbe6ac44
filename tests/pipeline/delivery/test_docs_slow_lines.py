"""The examples in docs/send/slow-lines.md are valid, and its table matches the command's output."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from gateway.cli.uplinks import format_uplinks
from gateway.pipeline.views.network_links import LineView
from tests.pipeline.plan.site_errors import errors_in

PAGE = (Path(__file__).parents[3] / "docs/send/slow-lines.md").read_text()
HEADER = "version: 1\ngateway: {name: gw}\n"
DEVICES = """
devices:
  press:
    host: 10.0.0.1
    unit: 1
    tags: {force: {at: "hr:0", type: float32}, wave-a: {at: "hr:2", type: float32}}
"""
UPLINKS = '\nuplinks: {cloud: {kind: mqtt, url: "mqtt://broker.example"}}\n'


@pytest.mark.parametrize("example", re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL))
def test_example_has_no_error(example: str, tmp_path: Path) -> None:
    devices = "" if "devices:" in example else DEVICES
    uplinks = "" if "uplinks:" in example else UPLINKS
    (tmp_path / "gateway.yaml").write_text(HEADER + devices + uplinks + example)
    assert errors_in(tmp_path) == ()


def test_table_matches_the_command_output() -> None:
    [example] = re.findall(r"```text\n(UPLINK.*?)```", PAGE, re.DOTALL)
    views = (
        LineView(name="cloud", line="bad", carries=2_500, need=4_100),
        LineView(name="hall", line="good", carries=90_000, at_least=True, need=1_200),
    )
    output = [line.rstrip() for line in format_uplinks(views, width=80, is_unicode=True)]
    assert output == example.splitlines()
