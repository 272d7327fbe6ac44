"""Dashboards in a browser: pinning, editing, wall displays, and values that cannot be trusted."""

from __future__ import annotations

import json
import random
from urllib.parse import quote

import pytest

from tests.console.complete_site import ARABIC, set_temperature
from tests.console.console_process import start_site
from tests.console.http_requests import send_request
from tests.console.page_rig import FIND, SCRIPT
from tests.support.peers import require
from tests.system.plant import CountingUnits
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
ODD = '<img src=x> "a": 50% #1? حرارة'
GAUGE = {"kind": "gauge", "tags": ["oven/heat"], "low": 0, "high": 100, "decimals": 1}
STATE = {"kind": "state", "tags": ["oven/door"]}
SETPOINT = {"kind": "setpoint", "tags": ["oven/sp"]}
EVERY_KIND = (
    GAUGE,
    STATE,
    SETPOINT,
    {"kind": "value", "tags": [f"oven/{ARABIC}"], "title": ODD},
    {"kind": "trend", "tags": ["oven/heat", "oven/door"]},
    {"kind": "bars", "tags": ["oven/heat"]},
    {"kind": "alarms"},
)
POINTER = ".gauge .pointer[d^=M]"


@pytest.fixture(scope="module")
def plant():
    """A plant of its own, because these tests stop it."""
    background = Background()
    plant = CountingUnits(background)
    plant.start()
    set_temperature(plant, 21.46)
    yield plant
    background.close()


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def change(config):
        config["journal"] = {"history": {"match": ["*/*", "!oven/sp"]}}
        config["devices"]["oven"]["tags"] |= {
            "heat": {"at": "hr:110", "type": "float32", "unit": "°C", "alarm": {"high": 80}},
            "rough": {"at": "hr:110", "type": "float32", "decimals": 0},
            "long": {"at": "hr:110", "type": "float32", "scale": 1e19},
            "door": {"at": "co:5", "type": "bool"},
            ARABIC: {"at": "hr:102", "type": "uint16"},
        }

    site = start_site(tmp_path_factory.mktemp("site"), plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


def create(console, name, *widgets):
    """Create a dashboard and return its path."""
    response = console.client("otto")("POST", "dashboards", {"name": name, "widgets": widgets})
    assert response.code == 201, response.body
    return f"dashboards/{quote(name, safe='')}"


def stored(console, path):
    return console.client("otto")("GET", path).json["widgets"]


def kinds(console, path):
    return [widget["kind"] for widget in stored(console, path)]


def test_a_pinned_tag_is_live_and_a_lost_device_does_not_look_good(open_page, plant):
    page = open_page("otto", "tags/oven/heat")
    page.click("#pin")
    page.select_option("#widget-dialog [name=decimals]", "1")
    page.click("#widget-dialog button.main")
    page.click("#pinned a")
    page.wait_for_selector(POINTER, state="attached")
    assert (page.inner_text(".widget .good .value"), page.inner_text(".widget small")) == ("21.5", "oven")
    assert page.inner_text(".widget .limits") == "H 80"
    page.click("#edit-dashboard")
    page.click("[data-adds]")
    page.fill("#widget-dialog [name=find]", "door")
    page.click(".tag-results [data-name='oven/door']")
    page.wait_for_selector("#widget-dialog [value=state]:checked")
    page.click("#widget-dialog button.main")
    page.wait_for_selector("[data-state=off] .lamp")
    plant.stop()
    try:
        page.wait_for_selector("[data-kind=gauge] .bad .quality:has-text('bad/')")
        page.wait_for_selector("[data-kind=state] .bad[data-state=unknown]")
        assert page.locator(POINTER).count() == 0
        assert page.locator(".widget .value").all_inner_texts() == ["-", "-"]
    finally:
        plant.start()
    page.wait_for_selector(POINTER, state="attached")


def test_an_alarm_marks_its_widget_and_is_listed(open_page, console, plant):
    page = open_page("vera", create(console, "Alarms", GAUGE, {"kind": "alarms", "device": "oven"}))
    page.wait_for_selector(".calm:has-text('No active alarms')")
    set_temperature(plant, 120)
    try:
        page.wait_for_selector("[data-alarm=active] .alarm-mark.waits:has-text('Alarm: high')")
        page.wait_for_selector(".alarm-list li.waits [title='oven/heat:high']")
        page.wait_for_selector(".beyond:has-text('above scale')")
    finally:
        set_temperature(plant, 21.46)
    page.wait_for_selector("[data-alarm=cleared]")
    otto = console.client("otto")
    sequence = otto("GET", "alarms/list").json["sequence"]
    assert otto("POST", "alarms/acknowledge", {"sequence": sequence}).json["acknowledged"] == 1
    page.wait_for_selector(".calm:has-text('No active alarms')")
    assert page.locator(".alarm-mark").count() == 0


def test_an_uncertain_value_is_marked(open_page, console):
    page = open_page("vera", create(console, "Uncertain", GAUGE))
    otto, path = console.client("otto"), "interventions/oven/heat"
    assert (
        otto("PUT", path, {"do": "substitute", "value": 33, "why": "probe is out", "for": "1h"}).code == 200
    )
    try:
        page.wait_for_selector(".widget .uncertain .quality:text-is('uncertain/substituted')")
        assert page.locator(".widget").evaluate("node => getComputedStyle(node).borderStyle") == "dashed"
    finally:
        assert otto("DELETE", path).code < 300
    page.wait_for_selector(".widget .good .value:text-is('21.5')")


def test_only_an_operator_sets_a_set_point_or_edits(open_page, console, plant):
    path = create(console, "Set-points", SETPOINT)
    viewer = open_page("vera", path)
    viewer.wait_for_selector(".limits:has-text('set by operators')")
    assert viewer.locator(".set, #edit-dashboard").count() == 0
    page = open_page("otto", path)
    page.wait_for_selector("[data-reading].good[data-state]")
    page.click(".widget .set")
    page.fill("dialog[open] [name=value]", "77")
    page.click("dialog[open] button.main")
    page.wait_for_selector("dialog[open] .steps :text('Verified')")
    assert plant.writes[-1] == (1, 100, 77)


def test_widgets_are_moved_resized_and_removed(open_page, console):
    path = create(console, "Layout", GAUGE, STATE, SETPOINT)
    page = open_page("otto", path)
    page.click("#edit-dashboard")
    page.focus("[data-kind=gauge] .handle")
    for key in ("ArrowRight", "ArrowRight", "Shift+ArrowRight"):  # without waiting for each to be saved
        page.keyboard.press(key)
    page.wait_for_selector("#edit-status:has-text('to 2 × 2')")  # noqa: RUF001 - the page's text
    assert kinds(console, path) == ["state", "setpoint", "gauge"]
    page.drag_and_drop("[data-kind=setpoint] .handle", ".widget[data-kind=state]")
    page.wait_for_selector("#edit-status:has-text('position 1 of 3')")
    before = stored(console, path)
    page.click("[data-kind=state] .remove")
    page.wait_for_selector("#edit-status button")
    assert kinds(console, path) == ["setpoint", "gauge"]
    page.click("#edit-status button")
    page.wait_for_selector("#edit-status:has-text('Restored')")
    assert stored(console, path) == before


def test_a_widget_moves_by_rows_and_is_resized_at_its_corner(open_page, console):
    path = create(
        console, "Rows", *[widget | {"width": 3, "height": 1} for widget in (GAUGE, STATE, SETPOINT)]
    )
    page = open_page("otto", path)
    page.click("#edit-dashboard")
    page.press("[data-kind=gauge] .handle", "ArrowDown")
    page.wait_for_selector("#edit-status:has-text('position 3 of 3')")
    target = page.locator("[data-kind=setpoint] .corner").bounding_box()
    page.hover("[data-kind=state] .corner")
    page.mouse.down()
    page.mouse.move(target["x"], target["y"])
    page.mouse.up()
    page.wait_for_selector("#edit-status:has-text('Resized')")
    assert [widget["width"] for widget in stored(console, path)] == [6, 3, 3]


def test_escape_cancels_a_drag_and_the_page_follows_a_moved_widget(open_page, console):
    path = create(
        console, "Tall", *[widget | {"width": 6, "height": 4} for widget in (GAUGE, STATE, SETPOINT)]
    )
    page = open_page("otto", path)
    page.click("#edit-dashboard")
    page.hover("[data-kind=gauge] .handle")
    page.mouse.down()
    page.mouse.move(600, page.viewport_size["height"] - 3)
    page.wait_for_function("() => scrollY > innerHeight")  # the page scrolls at its edge
    page.hover(".widget[data-kind=setpoint]")
    page.keyboard.press("Escape")
    page.mouse.up()
    page.hover("[data-kind=gauge] .handle")
    page.keyboard.press("ArrowDown")
    page.wait_for_selector("#edit-status:has-text('position 2 of 3')")
    assert kinds(console, path) == ["state", "gauge", "setpoint"]
    assert 0 < page.locator(":focus").bounding_box()["y"] < page.viewport_size["height"]


def test_any_widgets_fill_the_grid(open_page, console):
    page, chance = open_page("vera", create(console, "Holes", GAUGE, STATE)), random.Random(1)
    page.wait_for_selector(POINTER, state="attached")
    grid, last = (page.locator(selector).bounding_box() for selector in ("#tiles", ".widget:last-child"))
    assert (last["x"] + last["width"], last["height"]) == pytest.approx(
        (grid["x"] + grid["width"], grid["height"]), abs=1
    )
    cases = [
        (
            [
                {"width": chance.choice((1, 1, 1, 2, 3, 4, 5, 6)), "height": chance.randint(1, 4)}
                for _ in range(1 + n % 20)
            ],
            chance.choice((2, 3, 6)),
        )
        for n in range(300)
    ]
    script = """async (cases) => {
      const { src } = document.querySelector("script[src$='/dashboards.js']");
      const { pack } = await import(new URL("dashboards-layout.js", src));
      return JSON.stringify(JSON.parse(cases).map(([sizes, columns]) => pack(sizes, columns)));
    }"""
    for (sizes, columns), boxes in zip(
        cases, json.loads(page.evaluate(script, json.dumps(cases))), strict=True
    ):
        cells = sorted(
            (box["row"] + y, box["column"] + x)
            for box in boxes
            for y in range(box["height"])
            for x in range(box["width"])
        )
        assert cells == [(y, x) for y in range(cells[-1][0] + 1) for x in range(columns)]
        for size, box in zip(sizes, boxes, strict=True):
            assert box["width"] >= min(size["width"], columns)
            assert box["height"] >= size["height"]


def test_one_click_makes_the_dashboard_of_a_device_and_a_bar_chart_is_added(open_page, console):
    assert b'id="device-dashboard"' not in console.client("vera").page("/devices/oven").body
    page = open_page("otto", "devices/oven")
    page.click("#device-dashboard")
    page.wait_for_selector(".widget [data-name='oven/heat'] .value:text-is('21.46')")
    assert b'dashboards/oven">Dashboard' in console.client("vera").page("/devices/oven").body
    page.click("#edit-dashboard")
    page.click("[data-adds]")
    page.fill("#widget-dialog [name=find]", "door")
    page.click(".tag-results [data-name='oven/door']")
    page.wait_for_selector("#widget-dialog [value=state]:checked")
    page.check("#widget-dialog [value=bars]")
    page.select_option("#widget-dialog [name=every]", "8h")
    page.fill("#widget-dialog [name=day_start]", "06:00")
    page.click("#widget-dialog button.main")
    page.wait_for_selector("[data-kind=bars] .handle:focus")
    page.wait_for_selector(".bar-chart .estimate[title*='an estimate (values for']")
    assert page.inner_text("[data-kind=bars] small") == "oven, hours on per shift"
    assert {text[:5] for text in page.locator(".period").all_text_contents()} == {"06:00", "14:00", "22:00"}
    page.mouse.move(0, 0)
    for _ in range(3):
        page.press(".bar-chart ol", "ArrowLeft")
    assert page.inner_text(".bar-caption").endswith(": no data")
    page.goto(create(console, "Unrecorded", {"kind": "bars", "tags": ["oven/sp"]}))
    page.wait_for_selector(".bar-problem:has-text('the history does not include oven/sp')")


def test_a_long_number_keeps_its_last_digits(open_page, console):
    path = create(console, "Long", *[{"kind": "value", "tags": ["oven/long"], "width": 1}] * 6)
    page = open_page("vera", path, viewport={"width": 1200, "height": 720})
    value = page.wait_for_selector(".readout[style] .value:text-matches('[0-9]{21}')").bounding_box()
    widget = page.locator(".widget").first.bounding_box()
    assert value["x"] + value["width"] < widget["x"] + widget["width"]


def test_decimals_round_pages_but_not_the_api(open_page, console):
    page = open_page("vera", "tags/oven/rough")
    page.wait_for_selector("#now .exact:text-is('Exact value: 21.46')")
    assert page.inner_text("#now .value") == "21"
    assert b'value">21<' in console.client("vera").page("/tags?find=rough").body
    [tag] = console.client("vera")("GET", "tags?find=rough").json["tags"]
    assert (tag["value"], tag["text"]) == (21.46, "21.46")


def test_a_conflicting_edit_keeps_the_input_and_the_other_change(open_page, console):
    path = create(console, "Shared", GAUGE)
    page = open_page("otto", path)
    page.click("#edit-dashboard")
    page.click(".widget .settings")
    page.fill("#widget-dialog [name=title]", "Mine")
    assert console.client("erik")("POST", f"{path}/widgets", {"widgets": [STATE]}).code == 200
    page.click("#widget-dialog button.main")
    page.wait_for_selector("#widget-dialog [role=alert]:has-text('changed by erik')")
    page.click("#widget-dialog button.main")
    page.wait_for_selector("#edit-status:has-text('Saved')")
    widgets = stored(console, path)
    assert [(widget["kind"], widget.get("title")) for widget in widgets] == [
        ("gauge", "Mine"),
        ("state", None),
    ]
    assert widgets[0]["decimals"] == 1


def test_a_trend_is_pinned_and_a_saved_view_is_listed(open_page, console):
    path = create(console, "Charts")
    view = {"tags": ["oven/heat", "oven/door"], "span_ms": 120_000}
    assert console.client("otto")("PUT", f"trend-views/{quote(ODD, safe='')}", view).code == 201
    page = open_page("otto", "dashboards")
    page.click("a.card[href*='trends?']")
    page.wait_for_selector("#views:not([hidden])")
    assert page.input_value("#views") == ODD
    page.click("#pin")
    page.select_option("#widget-dialog [name=dashboard]", "Charts")
    page.click("#widget-dialog button.main")
    page.click("#pinned a")
    page.wait_for_selector(".widget canvas")
    assert stored(console, path) == [{"kind": "trend", "width": 3, "height": 2, **view}]


def test_a_removed_tag_is_reported_even_while_a_dialog_is_open(open_page, console):
    path = create(console, "Removed", STATE, GAUGE, {"kind": "trend", "tags": ["oven/heat", "oven/door"]})
    assert (
        console.client("otto")(
            "POST", f"{path}/widgets", {"widgets": [{"kind": "alarms", "device": "kiln"}]}
        ).code
        == 200
    )
    idle, busy = open_page("vera", path), open_page("otto", path)
    busy.wait_for_selector(POINTER, state="attached")
    assert "Device not found" in idle.inner_text(".alarm-list")
    busy.click("#wall-display")
    original = (console.gateway.config_dir / "gateway.yaml").read_text()
    config = json.loads(original)
    del config["devices"]["oven"]["tags"]["heat"]
    console.gateway.configure(config)
    console.gateway.reload()
    try:
        idle.wait_for_selector("[data-kind=gauge] .missing:has-text('oven/heat was removed or renamed')")
        idle.wait_for_selector(".series .bad:has-text('tag not found')")
        busy.wait_for_selector("[data-kind=gauge] .bad .quality:has-text('tag not found')")
        assert busy.locator(POINTER).count() == 0
        busy.wait_for_selector("[data-kind=state] .good .value:text-is('off')")
        busy.goto("trends?tag=oven/heat")  # the unit comes with its earlier values
        busy.wait_for_selector("[data-past] .unit:text-is('°C')")
    finally:
        console.gateway.configure(json.loads(original))
        console.gateway.reload()
    idle.wait_for_selector(POINTER, state="attached")


def test_a_wall_display_is_read_only_and_needs_no_attention(open_page, console):
    path = create(console, ODD, *EVERY_KIND, {"kind": "setpoint", "tags": ["oven/r3"]})
    page = open_page("anna", path)
    page.click("#wall-display")
    page.fill("#wall-dialog [name=name]", "hall")
    page.click("#wall-dialog button.main")
    link = page.input_value("#wall-dialog textarea")
    page.close()
    wall = open_page(path=link, viewport={"width": 1920, "height": 1080})
    wall.wait_for_selector(f"body.wall {POINTER}", state="attached")
    assert wall.inner_text("h1") == ODD
    assert wall.locator("main :is(a, button, img)").count() == 0
    token = link.partition("#")[2]
    for method, route in [("POST", f"{path}/widgets"), ("DELETE", path), ("POST", "commands/oven/r3")]:
        assert send_request(console.url, method, f"api/v1/{route}", {"value": 1}, token=token).code == 403

    otto = console.client("otto")
    change = {"version": otto("GET", path).json["version"], "name": "Hall", "widgets": [GAUGE, *[STATE] * 58]}
    assert otto("PATCH", path, change).code == 200
    wall.wait_for_selector("h1:has-text('Hall')")
    assert wall.locator(".widget").count() == 59
    assert (
        wall.evaluate("document.querySelector('#tiles > :last-child').getBoundingClientRect().bottom") < 1080
    )

    console.gateway.stop()
    try:
        wall.wait_for_selector(".widget .offline")
        assert wall.locator(POINTER).evaluate("node => getComputedStyle(node).visibility") == "hidden"
        wall.reload()  # as after a power cut, when the display starts before the gateway
        assert wall.locator(".widget").count() == 0
    finally:
        console.gateway.start()
    wall.wait_for_selector("body:not(.not-live) [data-kind=gauge] .good .value:text-is('21.5')")
    until(lambda: otto("DELETE", "dashboards/Hall").code == 204, "the deletion")
    wall.wait_for_selector(".notice.bad:has-text('there is no dashboard named Hall')")
    assert wall.locator(".widget").count() == 0


@pytest.mark.parametrize(
    ("scheme", "width"), [pytest.param("light", 1280, marks=pytest.mark.long), ("dark", 390)]
)
def test_dashboards_are_accessible_and_fit_the_screen(open_page, console, scheme, width):
    require("axe-core")
    path = create(console, scheme, *EVERY_KIND, {"kind": "value", "tags": ["oven/gone"]})
    page = open_page(
        "anna", path, color_scheme=scheme, bypass_csp=True, viewport={"width": width, "height": 800}
    )
    page.wait_for_selector(".widget canvas")
    page.wait_for_selector(".bar-chart li")
    page.add_script_tag(path=SCRIPT)
    violations = page.evaluate(FIND, None)
    page.click("#edit-dashboard")
    violations += page.evaluate(FIND, None)
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    page.click("[data-adds]")
    page.wait_for_selector(".tag-results button")
    violations += page.evaluate(FIND, None)
    assert not violations, "\n".join(violations)
