"""Pages used for troubleshooting: connections, an unresponsive device and trends."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

from tests.console.console_process import Console
from tests.system.plant import CountingUnits
from tests.system.waiting import until

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


def test_overview_colours_the_faults_and_leads_to_a_table_with_the_worst_first(
    open_page: Callable[..., Any], console: Console
) -> None:
    vera = console.client("vera")
    until(
        lambda: vera("GET", "links").json["links"][0]["state"] == "up", "the link that works, the first one"
    )
    page = open_page("vera")
    page.wait_for_selector("h1.bad:has-text('hoist does not respond. Uplink cloud is down.')")
    assert page.locator(".side li.bad b").all_inner_texts() == ["crane", "cloud"]
    left, hub, right = (page.locator(part).bounding_box()["x"] for part in (".inputs", ".hub", ".outputs"))
    assert left < hub < right
    page.click("#journal")
    page.wait_for_selector("#receivers")
    rows = page.locator("table.endpoints tbody tr")
    assert [name.split()[0] for name in rows.all_inner_texts()[:2]] == ["crane", "cloud"]
    assert "good" in rows.last.get_attribute("class")


def test_engineer_sees_link_traffic_and_response_times(open_page: Callable[..., Any]) -> None:
    page = open_page("erik", "links/plc")
    used = page.locator("#link dl div", has_text="Utilisation").locator("dd")
    assert re.fullmatch(r"\d+ %", used.inner_text())
    requests = page.locator(".counters tr", has_text="Requests").locator(".number")
    before = requests.inner_text()
    page.click("#watch")
    sent = page.locator("#frames tr", has_text=re.compile(r"→\s*unit 1.*read.*register", re.IGNORECASE))
    sent.first.wait_for()  # other requests read coils
    page.locator("#frames tr", has_text="←").first.wait_for()
    page.wait_for_selector("#latency:text-matches('time: [0-9.]+ ms; the slowest of the last [0-9]+')")
    page.wait_for_function(
        "([cell, before]) => !cell.isConnected || cell.textContent !== before",
        arg=[requests.element_handle(), before],
    )
    page.click("#watch:has-text('Stop')")


def test_unresponsive_device_is_bad_on_every_page_until_read_again(
    open_page: Callable[..., Any], plant: CountingUnits, console: Console
) -> None:
    otto = console.client("otto")
    tags = open_page("otto", "tags")
    silent_since_s = time.monotonic()
    plant.is_silent = True
    try:
        tags.wait_for_selector("tr.bad[data-name='oven/sp'] .value:text-is('-')")
        assert "comm-lost" in tags.inner_text("[data-name='oven/sp'] .quality")
        page = open_page("otto", "tags/oven/sp")
        page.wait_for_selector("#now.bad .quality:has-text('comm-lost')")
        page.goto(f"{console.url}/trends?tag=oven/sp")
        page.wait_for_selector("#legend tr.bad .quality:has-text('comm-lost')")
        page.goto(console.url)
        page.wait_for_selector("tr.bad:has-text('plc'), tr.uncertain:has-text('oven not responding')")
        page.goto(f"{console.url}/links/plc")
        page.wait_for_selector("tr.bad:has-text('not responding')")
        page.click("button.read")
        page.wait_for_selector("#read.bad:has-text('oven: ')")
    finally:
        plant.is_silent = False
    page.click("button.read:enabled")  # otherwise the device would be polled only after a delay
    page.wait_for_selector("#read:has-text('oven responded in')")
    tags.wait_for_selector("tr.good[data-name='oven/sp']")
    line = "[data-name='oven/count'] .line path"  # the sparkline of the last few minutes
    tags.wait_for_selector(line, state="attached")

    def span_s() -> int:
        return round(1.1 * (time.monotonic() - silent_since_s)) + 30

    def history_with_break() -> Any:
        history = otto("GET", f"history?tag=oven/count&from=-{span_s()}s&points=600").json
        columns = "".join(" " if low is None else "x" for low in history["series"][0]["low"])
        return " " in columns.strip() and history

    def has_break_at_cursor() -> bool:
        page.goto(f"trends?tag=oven/count&span={span_s() * 1000}")
        seen = legend_at_cursor(page, 0)
        numeric = [index for index, text in enumerate(seen) if re.match(r"\d", text)]
        return bool(numeric) and "no good value" in seen[numeric[0] : numeric[-1]]

    history = until(history_with_break, "a break in the history")
    [series] = history["series"]
    assert all(low is None or low <= high for low, high in zip(series["low"], series["high"], strict=True))
    assert history["step"] * len(series["low"]) >= history["to"] - history["from"]
    until(has_break_at_cursor, "a break in the chart")


def legend_at_cursor(page: Any, tag: int) -> list[str]:
    """Return the legend's texts for a tag as the cursor moves across the chart."""
    page.wait_for_selector("#trend:not([aria-busy]) .u-over")
    box, seen = page.locator("#trend .u-over").bounding_box(), []
    for part in range(2, 100, 2):
        page.mouse.move(box["x"] + box["width"] * part / 100, box["y"] + 20)
        seen.append(page.locator("#legend .cursor").nth(tag).inner_text())
    return seen


def test_trend_of_several_tags_is_zoomed_and_panned(open_page: Callable[..., Any]) -> None:
    page = open_page("vera", "trends?tag=oven/count&tag=oven/temperature&span=600000")
    until(lambda: any(re.match(r"\d", text) for text in legend_at_cursor(page, 0)), "a count at the cursor")
    until(lambda: "21.5" in legend_at_cursor(page, 1), "the temperature at the cursor")

    def after(act: Callable[[], object]) -> tuple[float, float | None]:
        """Call `act` and return the time range in the page's URL: its span, and its end or None for now."""
        with page.expect_request(re.compile(r"/api/v1/history\?")) as request:
            act()
        query = parse_qs(urlsplit(request.value.url).query)
        assert query["tag"] == ["oven/count", "oven/temperature"]
        address = parse_qs(urlsplit(page.url).query)
        return float(address["span"][0]), float(address["to"][0]) if "to" in address else None

    assert after(lambda: page.click("#in")) == (300_000, None)
    box = page.locator("#trend .u-over").bounding_box()
    middle = box["x"] + box["width"] / 2, box["y"] + 50
    page.mouse.move(*middle)
    span, end = after(lambda: page.mouse.wheel(0, -100))
    assert span == 240_000
    assert end is not None, "the time below the pointer stays where it is"

    def drag() -> None:
        page.mouse.down()
        page.mouse.move(middle[0] + box["width"] / 4, middle[1], steps=3)
        page.mouse.up()

    span, end = after(drag)
    assert 55_000 < span < 65_000, "a quarter of the visible range"
    assert end is not None
    page.focus("#trend")
    earlier = after(lambda: page.keyboard.press("ArrowLeft"))
    assert earlier == (pytest.approx(span, abs=2), pytest.approx(end - span / 4, abs=2))
    assert after(lambda: page.keyboard.press("End"))[1] is None


def test_trend_does_not_hold_a_live_value_older_than_the_history(open_page: Callable[..., Any]) -> None:
    """The history of three tags changes from 1 to 2, while their live values are still 1 or are 1 again."""
    names, end = ["oven/count", "oven/temperature", "oven/sp"], 1_800_000_000_000
    columns = [1] * 10 + [2] * 10
    series = [{"name": name, "low": columns, "high": columns} for name in names]
    history = {"from": end - 20_000, "to": end, "step": 1000, "series": series}
    page = open_page("vera", "tags")
    page.route(re.compile(r"/api/v1/history\?"), lambda route: route.fulfill(json=history))
    page.add_init_script("WebSocket = class { static OPEN = 1; constructor() { window.stream = this; } };")
    page.goto("trends?span=20000&" + "&".join(f"tag={name}" for name in names))
    late, changed, stuck = (int(row.get_attribute("data-tag")) for row in page.locator("[data-tag]").all())

    def send(second: int, **fields: list[int]) -> None:
        message = json.dumps({"t": end + second * 1000, "a": [0, 0, 0, 0], **fields})
        page.evaluate("(data) => stream.onmessage({ data, target: { send() {} } })", message)

    send(0, v=[late, 1, changed, 1, stuck, 1], s=[late, 20_000, changed, 100, stuck, 20_000])
    page.evaluate("""async () => {
      const { Trend } = await import(new URL("trend.js", document.querySelector("[src$='/trends.js']").src));
      const legend = () => [...document.querySelectorAll("[data-tag]")];
      const element = document.body.appendChild(document.createElement("div"));
      window.chart = new Trend(element, { legend, span: 20000 });
      await chart.load();
    }""")
    send(1)
    send(2, v=[late, 2, changed, 2], s=[late, 12_000, changed, 100])
    send(3)
    send(4, v=[late, 1], s=[late, 100])
    lows = page.evaluate("chart.data.series.map((line) => line.low.slice(20))")
    assert lows[0] == [2, 2, 2, 2, 1], "the outdated value is replaced, but a later change to it is drawn"
    assert lows[1] == [1, 1, 1, 2, 2], "a change that the history does not have yet is drawn"
    assert lows[2] == [2, 2, 2, 2, 1], "a value is replaced for at most HOLD_MS"
