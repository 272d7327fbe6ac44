"""Trends in a browser: lanes, the time picker, saved views, CSV and alarm limits."""

from __future__ import annotations

import csv
import re
import struct
from datetime import datetime, timedelta
from pathlib import Path
from urllib.parse import parse_qs, urlsplit
from zoneinfo import ZoneInfo

import pytest

from tests.console.console_process import start_site
from tests.console.page_rig import RECORD_TEXTS, drawn
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
ZONE = ZoneInfo("Asia/Kolkata")
TAGS = {
    "vacuum": {"at": "hr:130", "type": "float32", "unit": "mbar"},
    "power": {"at": "hr:132", "type": "float32", "unit": "kW"},
    "mode": {"at": "hr:134", "type": "uint16"},
    "energy": {"at": "hr:136", "type": "uint64", "unit": "Wh"},
    "used": {"expr": "delta(energy)", "every": "1s"},
    "secret": {"at": "hr:140", "type": "uint16"},
    "door": {"at": "co:5", "type": "bool"},
}


def put(plant, register, form, value):
    data = struct.pack(form, value)
    for offset, word in enumerate(struct.unpack(f">{len(data) // 2}H", data)):
        plant.setpoints[1, register + offset] = word


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site with a history of all tags but `secret`."""

    def change(config):
        config["gateway"]["time_zone"] = ZONE.key
        config["journal"] = {"history": {"match": ["*/*", "!oven/secret"]}}
        config["devices"]["oven"]["tags"] |= TAGS

    for register, form, value in (
        (130, ">f", 2.5e-8),
        (132, ">f", 1131),
        (134, ">H", 1),
        (136, ">Q", 2**53 + 1),
    ):
        put(plant, register, form, value)
    site = start_site(tmp_path_factory.mktemp("trends"), plant, change)
    file = site.gateway.config_dir / "gateway.yaml"  # JSON, which cannot have the numeric keys of `enum`
    file.write_text(
        file.read_text().replace('"hr:134",', '"hr:134", enum: {0: idle, 1: heating, 2: tripped},')
    )
    site.gateway.reload()
    until(lambda: b"heating" in site.client("vera").page("/tags/oven/mode").body, "the labels")
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log


@pytest.fixture
def open_trend(open_page):
    def open_as(user, path):
        page = open_page(user, None)
        page.add_init_script(RECORD_TEXTS)
        page.goto(path)
        page.wait_for_selector("#trend:not([aria-busy]) canvas")
        return page

    return open_as


def range_of(page):
    query = parse_qs(urlsplit(page.url).query)
    return int(query["span"][0]), int(query["to"][0]) if "to" in query else None


def test_each_unit_and_each_state_has_a_lane(open_trend):
    names = ("vacuum", "power", "sp", "energy", "mode", "door")
    page = open_trend("vera", "trends?" + "&".join(f"tag=oven/{name}" for name in names))
    titles = drawn(page, "mbar", "kW", "°C", "Wh", "oven/mode", "oven/door")
    assert titles == sorted(set(titles))
    vacuum, power, mode, door = drawn(page, "2.6e-8", "1150", "heating", "off")
    assert titles[0] < vacuum < titles[1] < power < titles[2]
    assert titles[4] < mode < titles[5] < door

    shown = [datetime.fromisoformat(page.input_value(f"#picker [name={name}]")) for name in ("from", "to")]
    assert shown[1] - shown[0] < timedelta(minutes=30), "the chart starts at the first value"
    box = page.locator("#trend .u-over").bounding_box()
    page.mouse.move(box["x"] + box["width"] - 25, box["y"] + 40)
    page.wait_for_selector("#legend .cursor:text-is('2.5e-8')")
    cursor = page.locator("#legend .cursor").all_inner_texts()
    assert cursor[3] == str(2**53 + 1) or cursor[3].startswith("≈ ")
    assert cursor[4:] == ["heating", "off"]


def test_a_period_is_picked_in_the_plants_zone(open_trend):
    page = open_trend("vera", "trends?tag=oven/power")
    page.fill("#picker [name=from]", "2024-03-05T06:00")
    page.fill("#picker [name=to]", "2024-03-05T05:00")
    page.click("#picker button")
    page.wait_for_selector("#range-note:text-is('The start must be before the end.')")
    page.fill("#picker [name=to]", "2024-03-05T14:00")
    page.click("#picker button")
    assert range_of(page) == (8 * 3_600_000, datetime(2024, 3, 5, 14, tzinfo=ZONE).timestamp() * 1000)
    page.wait_for_selector("#trend >> text=No data in this time range.")
    page.select_option("#zone", "utc")
    page.wait_for_function("() => document.querySelector('#picker [name=to]')?.value === '2024-03-05T08:30'")


def test_a_tag_without_recent_values_opens_at_its_newest(open_page):
    page = open_page("vera", "you")
    # The browser gets no live values, and believes that three days have passed.
    page.add_init_script("WebSocket = class { static OPEN = 1; };")
    now = datetime.now(ZONE)
    page.clock.set_fixed_time(now + timedelta(days=3))
    page.route(
        re.compile(r"/api/v1/history\?"),
        lambda route: route.fulfill(json=_history_until(now, route.request.url)),
    )
    page.goto("trends?tag=oven/power")
    page.wait_for_selector("#range-note:has-text('The last hour has no good values')")
    span, end = range_of(page)
    assert end - span < now.timestamp() * 1000 < end


def _history_until(newest, url):
    """Return the response of a gateway whose tag had good values until `newest`."""
    query = parse_qs(urlsplit(url).query)
    begin, end = (int(datetime.fromisoformat(query[key][0]).timestamp() * 1000) for key in ("from", "to"))
    step = (end - begin) // int(query["points"][0])
    values = [1 if at <= newest.timestamp() * 1000 else None for at in range(begin, end, step)]
    series = [{"name": "oven/power", "low": values, "high": values}]
    return {"from": begin, "to": end, "step": step, "series": series}


def test_the_csv_has_what_a_live_chart_shows(open_trend, plant):
    page = open_trend("vera", "trends?tag=oven/power&tag=oven/vacuum&span=3000")
    opened = page.input_value("#picker [name=to]")
    page.wait_for_function("(time) => document.querySelector('#picker [name=from]').value > time", arg=opened)
    put(plant, 132, ">f", 1131.5)
    page.wait_for_selector("#legend .value:text-is('1131.5')")
    with page.expect_download() as download:
        page.click("#csv")
    rows = list(csv.DictReader(Path(download.value.path()).read_text("utf-8-sig").splitlines()))
    assert [row["value"] for row in rows if row["tag"] == "oven/power"][-1] == "1131.5"
    [steady] = [row for row in rows if row["tag"] == "oven/vacuum"]
    assert float(steady["value"]) == pytest.approx(2.5e-8, abs=0)
    assert steady["quality"] == "good (unchanged since earlier)"
    assert steady["time"].endswith("+05:30")
    put(plant, 132, ">f", 1131)
    page.wait_for_selector("#legend .value:text-is('1131.0')")


def test_the_csv_does_not_repeat_the_result_of_an_earlier_period(console):
    def tags(query):
        text = console.client("vera")("GET", f"history.csv?tag=oven/used&tag=oven/energy&{query}").body
        return [(row["tag"], row["quality"]) for row in csv.DictReader(text.decode("utf-8-sig").splitlines())]

    until(lambda: tags("from=-10s").count(("oven/used", "good")) >= 2, "two results")
    rows = tags("from=-2s&initial=true")
    assert [tag for tag, quality in rows if "unchanged" in quality] == ["oven/energy"]


def test_the_csv_starts_with_each_state_or_says_that_there_is_no_value(console):
    def rows(query):
        text = console.client("vera")("GET", f"history.csv?initial=true&{query}").body.decode("utf-8-sig")
        return [(row["text"], row["quality"]) for row in csv.DictReader(text.splitlines())]

    until(
        lambda: ("heating", "good (unchanged since earlier)") in rows("tag=oven/mode&from=-1s"), "the label"
    )
    assert ("", "no good value recorded at the start") in rows("tag=oven/mode&from=-2h&to=-1h")


def test_an_engineer_is_offered_three_years_of_aggregates(open_trend):
    assert open_trend("vera", "trends?tag=oven/power").locator("#keep-aggregates").count() == 0
    page = open_trend("erik", "trends?tag=oven/power")
    page.click("#keep-aggregates")
    page.wait_for_selector(".history-notice:has-text('Your draft keeps hourly figures')", state="attached")
    page.wait_for_selector("dialog[open]:has-text('1100d')")


def test_a_view_is_saved_opened_and_deleted(open_trend, open_page):
    name = "Öfen: <b>A & 'B' #1?"
    page = open_trend("otto", "trends?tag=oven/power&tag=oven/mode&span=600000")
    page.click("#save-view")
    page.fill("#view-dialog [name=name]", name)
    page.click("#view-dialog button.main")
    page.wait_for_selector("#views:visible")

    viewer = open_page("vera", "trends")
    viewer.select_option("#views", label=name)
    viewer.wait_for_selector("#legend [data-name='oven/mode']")
    assert range_of(viewer) == (600_000, None)
    assert viewer.locator("#save-view").count() == 0

    page.click("#save-view")
    assert page.text_content("#view-dialog button.main") == "Replace"
    page.click("#view-dialog button.danger")
    page.wait_for_selector("#views", state="hidden")


def test_the_tag_page_draws_the_alarm_limit(open_trend):
    page = open_trend("vera", "tags/oven/sp")
    drawn(page, "high 150")
    assert "Nobody is notified: no recipient is configured." in page.inner_text("#tag-alarms")


def test_an_unrecorded_tag_keeps_its_live_values_across_a_reload_of_the_history(open_trend):
    page = open_trend("vera", "trends?tag=oven/secret")
    assert "No history is kept of oven/secret." in page.inner_text(".history-notice")
    with page.expect_response(re.compile(r"/api/v1/history\?")):
        page.click("#in")
    page.wait_for_selector("#trend:not([aria-busy])")
    drawn(page, "0")
    assert "No data" not in page.inner_text("#trend")


def test_the_error_page_reloads_when_the_gateway_is_back(open_page, console):
    page = open_page("vera", "you")
    console.gateway.stop()
    try:
        until(lambda: page.goto("trends?tag=oven/power").status == 503, "the error page")
    finally:
        console.gateway.start()
    page.wait_for_selector("#trend canvas")
