"""Billing a building in a browser and on the command line, with a gateway that has a recorded history."""

from __future__ import annotations

import csv
import io
from datetime import datetime, timedelta

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from tests.console.console_process import start_site
from tests.console.page_rig import FIND, SCRIPT
from tests.features.consumption.consumption_rig import building_config, copy_journal
from tests.pipeline.journal.meter_model import ZONE, Building
from tests.pipeline.journal.recorded_building import RecordedBuilding
from tests.support.peers import require
from tests.system.process import no_tracebacks

pytestmark = pytest.mark.interop

FIRST_DAY = datetime.now(ZONE).date() - timedelta(days=7)
PER_KWH = {"sdm630/energy": 1, "iem3155/energy": 1000}


@pytest.fixture(scope="module")
def building():
    return Building(4, FIRST_DAY.isoformat(), 5, scan_s=1200)


@pytest.fixture(scope="module")
def console(plant, building, tmp_path_factory):
    def change(config):
        config |= building_config(f"127.0.0.1:{plant.port}") | {"scan": {"normal": "5s"}}
        config["devices"]["sdm630"]["description"] = "<b>Bakery</b>"
        config["devices"]["all"] = {"tags": {"sum": {"expr": "sum(*m*5*/energy)", "unit": "kWh"}}}

    folder = tmp_path_factory.mktemp("site")
    copy_journal(RecordedBuilding(building, keep_days=30), folder / "state/journal")
    site = start_site(folder, plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


def number(text):
    return float(text.replace("\u202f", "").split()[0])


def test_a_viewer_bills_two_meters(open_page, console, building):
    require("axe-core")
    days = [building.days_ns[index : index + 2] for index in range(5)]
    day = next(day for day in days if all(building.is_knowable(name, *day) for name in PER_KWH))
    date = (FIRST_DAY + timedelta(days=days.index(day))).isoformat()
    true = {name: building.consumed(name, *day) / factor for name, factor in PER_KWH.items()}
    page = open_page("vera", viewport={"width": 1280, "height": 900}, locale="en-GB", bypass_csp=True)
    page.click(".menu a:text-is('Consumption')")
    page.click(".usage-lengths a:text-is('Day')")
    page.wait_for_url("**period=day*")
    page.fill("#date", date)
    page.wait_for_url(f"**date={date}*")
    assert page.locator(".total tr").count() == 0
    assert page.inner_text("#meters tbody th a >> nth=0") == "<b>Bakery</b>"
    for name, amount in true.items():
        assert number(page.inner_text(f"tr:has([value='{name}']) .amount")) == pytest.approx(
            amount, abs=0.006
        )
        page.check(f"[value='{name}']")
    page.wait_for_selector(".total th:has-text('Total of 2 meters')")
    assert number(page.inner_text(".total .amount")) == pytest.approx(sum(true.values()), abs=0.006)
    assert page.locator(".usage-chart li").count() == (day[1] - day[0]) // 3_600_000_000_000

    with page.expect_download() as download:
        page.click("[data-csv] >> nth=0")
    content = download.value.path().read_bytes()
    rows = {row["meter"]: row for row in csv.DictReader(io.StringIO(content.decode("utf-8-sig")))}
    assert float(rows["total"]["consumption"]) == pytest.approx(sum(true.values()))
    totals = [part for name in PER_KWH for part in ("--total", name)]
    arguments = ["consumption", "--state", str(console.gateway.state), "--date", date, *totals]
    printed = CliRunner().invoke(cli, [*arguments, "--tenants", "--csv"]).stdout_bytes
    assert set(content.splitlines(keepends=True)) < set(printed.splitlines(keepends=True))  # it has all kinds
    assert "Total of 2 meters" in CliRunner().invoke(cli, arguments).stdout

    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []
    page.set_viewport_size({"width": 360, "height": 700})
    assert page.evaluate("document.documentElement.scrollWidth") <= 360
    page.emulate_media(media="print")
    assert page.is_visible(".total .amount")
    assert not page.is_visible(".usage-bar")


def test_the_api_needs_a_login(console, open_page):
    page = open_page("", "consumption")
    assert "login" in page.url
    assert page.request.get("api/v1/consumption/table.csv").status == 401


def test_only_an_engineer_is_offered_the_conversion(open_page):
    page = open_page("vera", "tags/all/sum")
    assert "iem3155/energy in Wh although its unit is kWh" in page.inner_text("#unit-warnings")
    assert page.locator("[data-edit]").count() == 0
    page = open_page("anna", "tags/all/sum")
    page.click("[data-edit]")
    page.wait_for_selector("#review-dialog ins:has-text('/ 1000')", state="attached")
    assert "although" not in page.inner_text("#review-dialog")
