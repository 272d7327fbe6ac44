"""A flat whose meters are read on few days: by hand, or by a gateway that is mostly off.

The model knows what each meter counted on each day, and which physical meter showed which reading.
"""

from __future__ import annotations

import json
import random
from datetime import date, timedelta
from itertools import accumulate, pairwise
from types import SimpleNamespace

import pytest

from gateway.config.load import load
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

pytestmark = pytest.mark.slow

DAY_NS = 24 * HOUR_NS
START_NS = 1_767_225_600 * 10**9  # 2026-01-01 UTC
DAYS = range(0, 361, 60)  # on which something can happen
REPLACED = 180  # the connected submeter, at 10:00; the new one has another address
RUNS = [*((day, 10) for day in (0, 60, 180, 240, 360)), (REPLACED, 12 * 60)]  # day and minute
PER_DAY = {"main": 350, "sub": 200}


def day_text(day):
    return (date(2026, 1, 1) + timedelta(days=day)).isoformat()


def config(address=2):
    water = {"unit": "m³", "meter": {"medium": "water"}}
    register = {"tags": {"water": {"at": "hr:0", "type": "float64", **water}}}
    return {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "UTC"},
        "journal": {"history": {}},
        "links": {"bus": {"driver": "modbus", "host": "127.0.0.1"}, "hand": {"driver": "memory"}},
        "devices": {
            "main": {"link": "bus", "unit": 1, "flat": "House", **register},
            "sub": {"link": "bus", "unit": address, "flat": "Flat", **register},
            "rest": {"tags": {"water": {"expr": "main/water - sub/water", **water}}},
            "hand": {"link": "hand", "flat": "Flat", "tags": {"water": {"type": "float", **water}}},
        },
    }


def recorded(days):
    new = days - REPLACED - 10 / 24
    main, sub = 900_000 + 350 * days, 200_000 + 200 * days if new < 0 else 200 * new
    return {"main": main, "sub": sub, "rest": main - sub}


@pytest.fixture(scope="module")
def past(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    file = RecordedTags(RealFileSystem(), folder)
    for address, at_ns in ((2, START_NS), (3, START_NS + REPLACED * DAY_NS + 11 * HOUR_NS)):
        (folder / "gateway.yaml").write_text(json.dumps(config(address)))
        compiled = compile_site(load(folder, kinds()))
        tags = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled)
        names = tags.names(file.update(tags, at_ns, may_create=True))
    limits = HistoryLimits(keep_ns=500 * DAY_NS, max_bytes=1 << 30)
    site = CompactingJournal(None, limits=limits, clock=SettableClock(wall_ns=START_NS))
    for day, minute in sorted(RUNS):
        site.restart(START_NS + day * DAY_NS + minute * 60 * 10**9 - site.clock.wall_ns())
        for name, value in recorded(day + minute / 1440).items():
            point = compiled.site.devices[name].tags["water"].point
            site.put(Layout(device=name, scan="normal", points=[point]), [value])
        site.wait(10**9)
    site.restart(5 * DAY_NS)
    historian, epoch = site.journal.historian(), RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    historian.use_names(names)
    return SimpleNamespace(
        site=site, names=names, page=lambda query: complete_page(historian.query(query, epoch))
    )


@pytest.fixture
def routes(past, tmp_path):
    return ConsumptionRoutes(past, tmp_path, config(3))


def span(first, end):
    return {"from": day_text(first), "to": day_text(end - 1)}


def bills(routes, tag, first, end):
    rows = routes.table(tag=tag, tenants=True, **span(first, end))["meters"]
    return {row["tenant"]: row["current"] for row in rows}


def move(routes, days, flat="Flat"):
    for day in days:
        routes.add(kind="tenant", flat=flat, day=day_text(day), tenant=f"From {day}")


def replace_submeter(routes):
    old = 200_000 + 200 * (REPLACED + 10 / 24)
    routes.add(kind="replaced", tag=["sub/water"], day=day_text(REPLACED), old_reading=old, reading=0)


class HandMeter:
    """It is read, or replaced, at the start of some days. `shown` has the readings of each meter."""

    def __init__(self, seed):
        dice = random.Random(seed)
        self.totals = dict(zip(DAYS, accumulate(dice.randint(30, 60) for _ in DAYS), strict=True))
        self.moves = [0, *sorted(dice.sample(DAYS[1:-1], 2))]
        self.entries, self.known, self.shown = [], set(), {"": set()}
        number, offset = "", 500
        for day, total in self.totals.items():
            event = (
                dice.choice(["read", "replaced", "both", *["nothing"] * (day < DAYS[-1])]) if day else "read"
            )
            if event == "nothing":
                continue
            self.known.add(day)
            self.shown[number].add(old := total + offset)
            if event != "read":
                number, offset = f"N{day}", dice.choice([0, 2, 5000]) - total
                self.shown[number] = {total + offset}
                self._enter("replaced", day, old_reading=old, reading=total + offset, number=number)
            if event != "replaced":
                self._enter("reading", day, reading=total + offset)

    def _enter(self, kind, day, **fields):
        self.entries.append({"kind": kind, "tag": ["hand/water"], "day": day_text(day), **fields})


@pytest.mark.parametrize(
    "seed",
    [0, 1, 11, *(pytest.param(seed, marks=pytest.mark.long) for seed in (*range(2, 7), *range(12, 60)))],
)
def test_readings_by_hand_bill_each_tenant_only_for_the_tenancy(routes, seed):
    meter = HandMeter(seed)
    move(routes, meter.moves)
    for entry in meter.entries:
        routes.add(**entry)
    year, query = bills(routes, "hand/water", 0, 360), {"tag": "hand/water", **span(0, 360)}
    sheets = {sheet["tenant"]: sheet for sheet in json.loads(routes.get("/sheets", **query).body)["sheets"]}
    for first, end in pairwise([*meter.moves, 360]):
        tenant, true = f"From {first}", meter.totals[end] - meter.totals[first]
        amount, state = year[tenant]["consumption"], year[tenant]["state"]
        assert bills(routes, "hand/water", first, end)[tenant]["consumption"] == amount
        assert (state == "exact") == ({first, end} <= meter.known), year[tenant]
        assert amount == true if state == "exact" else (amount or 0) <= true
        if amount is None:
            continue
        assert (
            day_text(first)
            <= year[tenant]["first_time"][:10]
            <= year[tenant]["last_time"][:10]
            <= day_text(end)
        )
        counted = 0
        for line in sheets[tenant]["lines"][0]["meters"]:
            start, stop = (float("".join(line[key]["value"].split()[:-1])) for key in ("first", "last"))
            assert {start, stop} <= meter.shown[line["number"]], line
            assert start < stop or not amount, line
            counted += stop - start
        assert counted == amount


@pytest.mark.parametrize("day", DAYS[1:-1])
def test_recorded_readings_give_a_tenant_the_same_figure_in_every_range(routes, day):
    replace_submeter(routes)
    for flat, name in (("House", "main"), ("Flat", "sub")):
        move(routes, (0, day), flat)
        year = bills(routes, f"{name}/water", 0, 360)
        for first, end in ((0, day), (day, 360)):
            figure, is_read = year[f"From {first}"], (day, 10) in RUNS
            assert bills(routes, f"{name}/water", first, end) == {f"From {first}": figure}
            assert (figure["state"] == "exact") == is_read, figure
            # The readings of a replacement are those of a handover on its day.
            start, stop = (
                at + (600 if (name, at) == ("sub", REPLACED) else 10) / 1440 for at in (first, end)
            )
            amount, true = figure["consumption"] or 0, PER_DAY[name] * (stop - start)
            assert amount == pytest.approx(true) if is_read else amount < true


@pytest.mark.parametrize(("first", "end"), [(0, 360), (60, 240), (0, 180), (180, 360)])
def test_a_main_meter_minus_a_replaced_submeter_is_exact(routes, first, end):
    replace_submeter(routes)
    [figure] = bills(routes, "rest/water", first, end).values()
    assert (figure["consumption"], figure["state"]) == (pytest.approx(150 * (end - first)), "exact")


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        ({"day": day_text(360), "reading": 76_938}, "as with an extra digit"),
        ({"day": day_text(360), "reading": 10_000}, "as with an extra digit"),
        ({"day": day_text(0), "reading": 70}, "as with an extra digit"),
        ({"day": day_text(360), "kind": "replaced", "old_reading": 13_000, "reading": 0}, "an extra digit"),
        ({"day": day_text(360), "reading": 130}, "would have run backwards"),
        ({"day": day_text(60), "reading": -5}, "below 0"),
    ],
)
def test_a_slip_is_rejected_even_if_the_pace_of_the_meter_is_unknown(routes, entry, cause):
    reading = {"kind": "reading", "tag": ["hand/water"], "day": day_text(60), "reading": 1000}
    routes.add(**reading)
    response = routes.change("POST", **reading | entry)
    assert (response.code, cause in json.loads(response.body)["detail"]) == (409, True), response.body
    routes.add(**reading | {"day": day_text(360), "reading": 4000})
