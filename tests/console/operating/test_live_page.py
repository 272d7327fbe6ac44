"""Pages in a real browser show the plant's current values, and never show a stale value as live."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from datetime import datetime
from typing import Any

import pytest

from tests.console.complete_site import ARABIC, LONG, OFFSET, set_temperature
from tests.console.console_process import Console
from tests.support.timeouts import scaled_timeout
from tests.system.plant import CountingUnits

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


def test_values_update_automatically(open_page: Callable[..., Any]) -> None:
    page = open_page("vera", "tags", reduced_motion="no-preference")
    value = page.locator("[data-name='oven/count']").locator(".value")
    before = int(value.text_content())
    page.wait_for_function(
        "([row, before]) => Number(row.querySelector('.value').textContent) > before",
        arg=[page.locator("[data-name='oven/count']").element_handle(), before],
    )
    page.wait_for_selector("#not-live", state="hidden")


def test_frozen_console_is_flagged_within_four_seconds_and_recovers(
    open_page: Callable[..., Any], console: Console
) -> None:
    page = open_page("vera", "tags")
    page.wait_for_function("() => document.getElementById('clock')?.textContent.includes(':')")
    assert console.process is not None
    os.killpg(console.process.pid, signal.SIGSTOP)
    try:
        page.wait_for_selector("body.not-live", timeout=4000 + scaled_timeout(1) * 1000)
        assert "No data from the console" in page.locator("#not-live").text_content()
    finally:
        os.killpg(console.process.pid, signal.SIGCONT)
    page.wait_for_selector("body:not(.not-live)")


def test_displayed_precision_follows_deadband(open_page: Callable[..., Any], plant: CountingUnits) -> None:
    page = open_page("vera", "tags?find=temperature", java_script_enabled=False)
    assert page.inner_text("[data-name='oven/temperature'] .value") == "21.5"  # the sensor reads 21.46
    page = open_page("vera", "tags?find=temperature")
    set_temperature(plant, 22.04)
    try:
        page.wait_for_selector("[data-name='oven/temperature'] .value:text-is('22.0')")
    finally:
        set_temperature(plant, 21.46)


def test_times_are_shown_in_plant_browser_or_utc_zone(open_page: Callable[..., Any]) -> None:
    page = open_page("vera", "you", timezone_id="Asia/Tokyo")
    since = page.locator("td[data-label=since] time").first
    moments = set()
    for zone, offset in (("plant", OFFSET), ("browser", "+09:00"), ("utc", "+00:00")):
        if zone != "plant":
            with page.expect_navigation():
                page.select_option("#zone", zone)
        page.wait_for_selector(f"#clock:has-text('{offset}')")
        text = since.inner_text()
        assert text.endswith(offset)
        moments.add(datetime.fromisoformat(text).timestamp())
    assert len(moments) == 1, "the same moment in three zones"


def test_long_and_right_to_left_names_fit_page(open_page: Callable[..., Any]) -> None:
    page = open_page("vera", "tags?find=oven", viewport={"width": 390, "height": 800})
    wide = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
    assert page.evaluate(wide) == 0
    for name in (LONG, ARABIC):
        page.click(f"[data-name='oven/{name}'] a")
        page.wait_for_selector("#now.good")
        assert page.inner_text("h1") == name
        assert page.evaluate(wide) == 0
        page.go_back()
