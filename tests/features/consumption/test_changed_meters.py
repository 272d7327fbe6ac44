"""The table for meters that are removed, stuck, calculated, or given a unit, on a real journal."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from gateway.config.load import load
from gateway.core.consumption import Doubt
from gateway.core.history import RunningEpoch, consumption_query
from gateway.core.point import Layout
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.recorded_tags import ConfiguredTags, RecordedTags
from tests.features.consumption.consumption_rig import ConsumptionRoutes
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, SettableClock, layout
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
            block = Layout(device="d", scan="normal", points=points)
        now = {name: reading(day) for name, reading in READINGS.items()}
        now["rest"], now["both"] = now["big"] - now["small"], now["big"] + now["small"]
        now["former"] = now["rest"]
        now["joined"] = now["high"] * 1000 + now["low"]
        site.put(block, [now[p.tag] if p.type.value == "int" else float(now[p.tag]) for p in points])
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


class EditedSite:
    """A gateway with the meters `main` and `shop`, and `rest`, which is calculated. It reads once an hour."""

    def __init__(self, folder):
        self._folder, self._file = folder, RecordedTags(RealFileSystem(), folder)
        self.site = CompactingJournal(clock=SettableClock(wall_ns=START_NS + HOUR_NS // 2))

    def edit(self, *, scale=1, expr="main - shop"):
        tags = {
            "main": {"at": "hr:0", "type": "float32", "scale": scale, **METER},
            "shop": {"at": "hr:2", "type": "float32", **METER},
            "hall": {"at": "hr:4", "type": "float32", **METER},
            "rest": {"expr": expr, **METER},
        }
        edited = config(is_edited=True) | {"devices": {"d": {"link": "bus", "unit": 1, "tags": tags}}}
        (self._folder / "gateway.yaml").write_text(json.dumps(edited))
        compiled = compile_site(load(self._folder, kinds()))
        tags, clock = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled), self.site.clock
        moment = self.site.journal.epoch, clock.monotonic_ns()
        self._names = tags.names(self._file.update(tags, clock.wall_ns(), may_create=True, moment=moment))

    def read(self, **readings):
        """Record each tag's readings."""
        block = layout("d", tuple(readings), "kWh")
        for values in zip(*readings.values(), strict=True):
            self.site.put(block, map(float, values))
            self.site.wait(HOUR_NS)
        self.site.seal()

    def figure(self, tag, from_hour, to_hour):
        historian = self.site.journal.historian()
        historian.use_names(self._names)
        query = consumption_query([f"d/{tag}"], [START_NS + hour * HOUR_NS for hour in (from_hour, to_hour)])
        now = RunningEpoch(self.site.clock.wall_ns(), self.site.journal.epoch)
        [period] = complete_page(historian.query(query, now)).consumption[f"d/{tag}"]
        return period.amount, period.doubt


@pytest.mark.parametrize("is_restart", [False, True])
@pytest.mark.parametrize("error_ns", [0, -2 * HOUR_NS, -400 * DAY_NS, 400 * DAY_NS])
def test_a_changed_scale_is_left_out_whatever_the_clock_showed(tmp_path, error_ns, is_restart):
    edited = EditedSite(tmp_path)
    edited.edit()
    edited.read(main=range(5000, 5004))
    if is_restart:
        edited.site.restart()
    edited.site.clock.now_wall_ns += error_ns
    edited.edit(scale=1.01)
    edited.site.clock.now_wall_ns -= error_ns
    edited.read(main=range(5054, 5059))
    for _ in ("rows", "columns"):
        assert edited.figure("main", 1, 4) == (3, None)
        assert edited.figure("main", 1, 8) == (6, Doubt.REDEFINED)
        edited.site.compact()


def test_a_changed_scale_is_left_out_after_many_later_changes(tmp_path):
    edited = EditedSite(tmp_path)
    edited.edit()
    edited.read(main=[5000, 5001])
    edited.edit(scale=1.01)
    edited.read(main=[5052, 5053, 5054])
    for number in range(33):
        edited.edit(scale=2 + number % 2)
    assert edited.figure("main", 1, 4) == (2, Doubt.REDEFINED)


SHOP_IS_RESET = {"main": range(90_000, 90_040, 10), "rest": [89_900, 89_908, 90_018, 90_026]}


def test_a_calculated_meter_is_checked_against_the_inputs_that_it_had_then(tmp_path):
    edited = EditedSite(tmp_path)
    edited.edit()
    edited.read(**SHOP_IS_RESET, shop=[100, 102, 2, 4])
    for expr in ("main - hall", "main"):
        edited.edit(expr=expr)
        assert edited.figure("rest", 1, 2) == (8, None)
        assert edited.figure("rest", 2, 3) == (8, Doubt.INPUT)
        edited.site.wait(HOUR_NS)


def test_a_calculated_meter_is_an_estimate_if_an_input_is_not_recorded(tmp_path):
    edited = EditedSite(tmp_path)
    edited.edit()
    edited.read(**SHOP_IS_RESET)
    assert edited.figure("rest", 2, 3) == (110, Doubt.UNCHECKED)
