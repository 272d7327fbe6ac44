"""Meters with current transformers, which a gateway reads on three days of a year."""

from __future__ import annotations

import json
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

DAY_NS = 24 * HOUR_NS
START_NS = 1_767_225_600 * 10**9  # 2026-01-01 UTC
DAYS = (0, 181, 365)  # the second one is 1 July
READINGS = {"geared": (40_000, 23_620, 27_300), "replaced": (40_000, 200, 7560)}
REPLACED = {"kind": "replaced", "tag": ["replaced/e"], "day": "2026-07-01"}


def config(ratio):
    tags = {"e": {"at": "hr:0", "type": "uint32", "unit": "kWh", "meter": {"medium": "energy"}}}
    return {
        "version": 1,
        "gateway": {"name": "gw", "time_zone": "UTC"},
        "journal": {"history": {}},
        "links": {"bus": {"driver": "modbus", "host": "127.0.0.1"}},
        "devices": {
            "geared": {"link": "bus", "unit": 1, "ct_ratio": ratio, "tags": tags},
            "replaced": {"link": "bus", "unit": 2, "ct_ratio": 40, "tags": tags},
        },
    }


@pytest.fixture(scope="module")
def past(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    file = RecordedTags(RealFileSystem(), folder)
    for ratio, day in ((40, 0), (20, DAYS[1])):
        (folder / "gateway.yaml").write_text(json.dumps(config(ratio)))
        compiled = compile_site(load(folder, kinds()))
        tags = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled)
        names = tags.names(file.update(tags, START_NS + day * DAY_NS + 60 * 10**9, may_create=True))
    limits = HistoryLimits(keep_ns=500 * DAY_NS, max_bytes=1 << 30)
    site = CompactingJournal(None, limits=limits, clock=SettableClock(wall_ns=START_NS))
    for index, day in enumerate(DAYS):
        site.restart(START_NS + day * DAY_NS + 120 * 10**9 - site.clock.wall_ns())
        for name, values in READINGS.items():
            point = compiled.site.devices[name].tags["e"].point
            value = values[index] if point.type.value == "int" else float(values[index])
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
    return ConsumptionRoutes(past, tmp_path, config(20))


def lines(routes, device, day):
    """Return the ratio, readings and amount of the tenants before and after a move."""
    for since, tenant in (("2026-01-01", "A"), (day, "B")):
        routes.add(kind="tenant", flat=device, day=since, tenant=tenant)
    body = routes.get("/sheets", tag=f"{device}/e", date="2026").body.decode().replace("\u202f", "")
    return [
        (
            line["ratio"],
            [(m["first"]["value"], m["last"]["value"]) for m in line["meters"]],
            line["consumption"],
        )
        for sheet in json.loads(body)["sheets"]
        for line in sheet["lines"]
    ]


def test_a_sheet_has_no_reading_or_ratio_from_before_the_ratio_changed(routes):
    routes.add(**REPLACED | {"tag": ["geared/e"]}, old_reading=47_240, reading=23_620)
    assert lines(routes, "geared", "2026-07-01") == [
        ("", [("", "")], "7240.00 kWh"),
        ("20", [("1181 kWh", "1365 kWh")], "3680.00 kWh"),
    ]


@pytest.mark.parametrize("day", ["2026-04-16", "2026-07-01"])
def test_a_tenant_without_a_last_reading_has_no_figure(routes, day):
    assert lines(routes, "replaced", day)[0] == ("", [("", "")], "")


@pytest.mark.parametrize(("old", "new"), [(47_240, 5), (1181, 5), (4724, 200), (200, 47_240), (472_400, 200)])
def test_a_slip_does_not_overwrite_a_replacement(routes, old, new):
    routes.add(**REPLACED, old_reading=47_240, reading=200)
    assert routes.change("POST", **REPLACED, old_reading=old, reading=new).code == 409
    assert routes.table(tag="replaced/e", date="2026")["meters"][0]["current"]["consumption"] == 14_600
