"""The table for meters that are removed, stuck, calculated, or given a unit, on a real journal."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from gateway.config.load import load
from gateway.core.consumption import Doubt
from gateway.core.history import RunningEpoch
from gateway.core.point import Layout
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.recorded_tags import ConfiguredTags, RecordedTags
from tests.features.consumption.consumption_rig import ConsumptionRoutes
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, SettableClock
from tests.pipeline.journal.historian_model import complete_page

DAY_NS = 24 * HOUR_NS
START_NS = 1_767_225_600 * 10**9  # 2026-01-01 UTC
DAYS = 40
METER = {"unit": "kWh", "meter": {"medium": "energy"}}
READINGS = {  # at noon of each day, from 1 January
    "big": lambda day: 300_000 + 100 * day,
    "small": lambda day: 9000 + 10 * day if day < 5 else 10 * (day - 4),
    "dead": lambda day: 50_000 + day if day < 3 else 0,
    "idle": lambda day: 50_000 + day if day < 3 else max(0, day - 6),
    "unused": lambda _: 0,
    "gone": lambda day: 7000 + 60 * day,
    "bare": lambda day: 7000 + 60 * day,
    "high": lambda day: 50 + day * 300 // 1000,
    "low": lambda day: day * 300 % 1000,
}
CALCULATED = {
    "rest": "big - small",
    "both": "big + small",
    "former": "big - small",
    "joined": "high * 1000 + low",
}


def config(*, is_edited):
    tags = {name: {"at": f"hr:{2 * n}", "type": "uint32", **METER} for n, name in enumerate(READINGS)}
    tags |= {name: {"expr": expr, **METER} for name, expr in CALCULATED.items()}
    if is_edited:
        del tags["gone"], tags["former"]
    else:
        del tags["bare"]["unit"]
    return {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "UTC"},
        "journal": {"history": {}},
        "links": {"bus": {"driver": "modbus", "host": "127.0.0.1"}},
        "devices": {"d": {"link": "bus", "unit": 1, "description": "Shop", "tags": tags}},
    }


@pytest.fixture(scope="module", params=["running", "stopped"])
def routes(tmp_path_factory, request):
    """The configuration is edited at noon on 11 January."""
    folder, state = tmp_path_factory.mktemp("site"), tmp_path_factory.mktemp("state")
    limits = HistoryLimits(keep_ns=100 * DAY_NS, max_bytes=1 << 30)
    site = CompactingJournal(None, limits=limits, clock=SettableClock(wall_ns=START_NS))
    for day in range(DAYS):
        site.wait(START_NS + day * DAY_NS + 12 * HOUR_NS - site.clock.wall_ns())
        if day in {0, 10}:
            (folder / "gateway.yaml").write_text(json.dumps(config(is_edited=day > 0)))
            compiled = compile_site(load(folder, kinds()))
            tags = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled)
            file = RecordedTags(RealFileSystem(), state)
            names = tags.names(file.update(tags, site.clock.wall_ns(), may_create=True))
            points = [spec.point for spec in compiled.site.devices["d"].tags.values()]
            layout = Layout(device="d", scan="normal", points=points)
        now = {name: reading(day) for name, reading in READINGS.items()}
        now["rest"], now["both"] = now["big"] - now["small"], now["big"] + now["small"]
        now["former"] = now["rest"]
        now["joined"] = now["high"] * 1000 + now["low"]
        site.put(layout, [now[p.tag] if p.type.value == "int" else float(now[p.tag]) for p in points])
        site.seal()
    site.journal.commit()
    historian, epoch = site.journal.historian(), RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    historian.use_names(names if request.param == "running" else file.names())
    past = SimpleNamespace(
        site=site, names=names, page=lambda query: complete_page(historian.query(query, epoch))
    )
    return ConsumptionRoutes(past, folder, config(is_edited=True), names.removed_meters())


@pytest.mark.parametrize(
    ("tag", "date", "amount", "reason"),
    [
        ("gone", "01-05", 60, ""),
        ("gone", "01-11", 0, "the meter was removed"),
        ("dead", "01-06", 0, Doubt.STUCK.value),
        ("dead", "02-08", 0, Doubt.STUCK.value),
        ("idle", "01-06", 0, ""),
        ("unused", "02-08", 0, ""),
        ("rest", "01-06", 90, Doubt.INPUT.value),
        ("both", "01-06", 110, Doubt.INPUT.value),
        ("former", "01-06", 90, Doubt.INPUT.value),
        ("rest", "01-07", 90, ""),
        ("joined", "01-05", 300, ""),
        ("bare", "01-05", None, Doubt.OTHER_UNIT.value),
        ("bare", "01-15", 60, ""),
    ],
)
def test_a_figure_is_right_or_has_its_reason(routes, tag, date, amount, reason):
    [row] = routes.table(period="day", date=f"2026-{date}", tag=f"d/{tag}")["meters"]
    assert (row["current"]["consumption"], row["current"]["reason"]) == (amount, reason)


@pytest.mark.parametrize(("day", "amount", "rows"), [("05", 160, 2), ("12", 100, 2), ("20", 100, 1)])
def test_a_removed_meter_counts_in_totals_until_its_removal(routes, day, amount, rows):
    table = routes.table(period="day", date=f"2026-01-{day}", total=["d/big", "d/gon*"])
    [total] = table["totals"]
    assert (total["current"]["consumption"], total["current"]["state"]) == (amount, "exact")
    assert [row["description"] for row in table["meters"] if row["is_in_total"]] == ["Shop"] * rows
