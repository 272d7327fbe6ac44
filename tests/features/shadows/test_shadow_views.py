"""Shadows in views other than `gateway shadow`: the signal list, `explain` and the live table."""

from __future__ import annotations

import csv
import json
from pathlib import Path

import msgspec
from click.testing import CliRunner

from gateway.cli.main import cli
from tests.api.fake_source import plant_status
from tests.features.shadows.shadow_site import SITE
from tests.terminal.table_rig import draw, populated_view


def run(folder: Path, *args: str) -> str:
    (folder / "gateway.yaml").write_text(SITE.replace("RULE", "newest").replace('"*/*"', '"*/sp"'))
    done = CliRunner().invoke(cli, list(args))
    assert done.exit_code == 0, done.output
    return done.stdout


def test_signal_list_shows_the_shadow_topic(tmp_path: Path) -> None:
    rows = list(csv.reader(run(tmp_path, "points", str(tmp_path)).lstrip("\ufeff").splitlines()))
    assert {row[0]: row[-1] for row in rows} == {
        "tag": "shadow",
        "press/sp": "plant/press/shadow",
        "press/mode": "",
        "press/temp": "",
    }


def test_explain_has_a_shadow_step(tmp_path: Path) -> None:
    explanation = json.loads(run(tmp_path, "explain", "press/sp", str(tmp_path), "--raw", "0050", "--json"))
    assert {"name": "shadow", "how": "plant/press/shadow", "value": 80} in explanation["steps"]


def test_live_table_counts_desired_values_that_are_not_applied() -> None:
    view = populated_view(status=msgspec.structs.replace(plant_status(), services={"sync": {"differing": 2}}))
    assert " shadow  2 desired values are not applied: gateway shadow --delta" in draw(view)
    assert " shadow " not in draw(
        populated_view(status=msgspec.structs.replace(plant_status(), services={"sync": {"differing": 0}}))
    )
