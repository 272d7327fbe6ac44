"""Where people meet shadows besides `gateway shadow`: the signal list, `explain` and the live table."""

from __future__ import annotations

import csv
import json
from pathlib import Path

import msgspec
from click.testing import CliRunner

from gateway.cli.main import cli
from tests.api.fake_source import plant_status
from tests.features.shadows.shadow_site import SITE
from tests.terminal.table_rig import draw, fed


def run(folder: Path, *words: str) -> str:
    (folder / "gateway.yaml").write_text(SITE.replace("RULE", "newest").replace('"*/*"', '"*/sp"'))
    done = CliRunner().invoke(cli, list(words))
    assert done.exit_code == 0, done.output
    return done.stdout


def test_signal_list_says_what_is_shared(tmp_path: Path) -> None:
    rows = list(csv.reader(run(tmp_path, "points", str(tmp_path)).lstrip("\ufeff").splitlines()))
    assert {row[0]: row[-1] for row in rows} == {
        "tag": "shadow",
        "press/sp": "plant/press/shadow",
        "press/mode": "",
        "press/temp": "",
    }


def test_explain_has_a_step_for_it(tmp_path: Path) -> None:
    found = json.loads(run(tmp_path, "explain", "press/sp", str(tmp_path), "--raw", "0050", "--json"))
    assert {"name": "shadow", "how": "plant/press/shadow", "value": 80} in found["steps"]


def test_live_table_counts_what_is_wanted_and_not_there() -> None:
    view = fed(status=msgspec.structs.replace(plant_status(), services={"sync": {"differing": 2}}))
    assert " shadow  2 wanted values are not there: gateway shadow --delta" in draw(view)
    assert " shadow " not in draw(
        fed(status=msgspec.structs.replace(plant_status(), services={"sync": {"differing": 0}}))
    )
