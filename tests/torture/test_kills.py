"""A short kill campaign. The long one is `script/torture --kills 200`."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.peers import mosquitto, require
from tests.system.waiting import Background
from tests.torture.kills import BROKER, Campaign, Point


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.timeout(180)
@pytest.mark.parametrize("kills", [5, pytest.param(15, marks=pytest.mark.long)])
@pytest.mark.never_repeated
def test_gateway_killed_under_load_loses_nothing_committed(tmp_path: Path, kills: int) -> None:
    require("paho")
    background = Background()
    with mosquitto(tmp_path, BROKER) as broker:
        try:
            report = Campaign(tmp_path, broker=broker, background=background, seed=7).run(kills=kills)
        finally:
            background.close()
    print(report.line())
    assert not report.faults, "\n".join(report.faults)
    assert report.lost == 0
    assert report.kills == kills
    assert sum(report.points.values()) == kills
    assert report.points[Point.STARTING] < kills, "never under load"
    assert report.written > 50 * kills
    assert re.search(r"lost 0, duplicates \d+ \(seed 7\)$", report.line())
