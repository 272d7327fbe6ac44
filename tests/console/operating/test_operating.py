"""Operator tasks in a browser: find a tag, view its history, set it and see the outcome."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from tests.console.console_process import Console
from tests.system.plant import CountingUnits

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


def type_new_value(page: Any, text: str) -> None:
    """Open the write dialog and type `text`, using only the keyboard."""
    page.press("[data-opens=write]", "Enter")
    page.keyboard.type(text)


def test_a_set_point_is_confirmed_in_a_dialog_and_verified(
    open_page: Callable[..., Any], plant: CountingUnits
) -> None:
    page = open_page("otto", "tags/oven/sp")
    page.wait_for_selector("#now.good")
    before = len(plant.writes)
    type_new_value(page, "250")
    assert page.is_disabled("#write button.main")  # above its limit
    page.fill("#write [name=value]", "120")
    assert "→ 120 °C" in page.inner_text("#write .says")
    assert len(plant.writes) == before
    page.keyboard.press("Enter")
    page.wait_for_selector("#write li:has-text('Verified')")
    assert plant.writes[before:] == [(1, 100, 120)]
    page.wait_for_selector("#people td:has-text('otto')")
    assert "hr:100 of unit 1" in page.inner_text("#way")


def test_dialog_shows_rejection_by_device(open_page: Callable[..., Any], plant: CountingUnits) -> None:
    page = open_page("otto", "tags/oven/door")
    page.wait_for_selector("#now.good")
    plant.refuses_writes = True
    try:
        page.click("[data-opens=write]")
        page.click("#write label:has-text('on')")
        page.click("#write button.main")
        page.wait_for_selector("#write li.bad:has-text('Rejected')")
    finally:
        plant.refuses_writes = False


def test_dialog_reports_concurrent_write_by_another_user(
    open_page: Callable[..., Any], console: Console
) -> None:
    page = open_page("otto", "tags/oven/sp")
    page.wait_for_selector("#now.good")
    type_new_value(page, "90")
    console.client("erik")("POST", "commands/oven/sp", {"value": 33})
    page.wait_for_selector("#write .meanwhile:has-text('to 33 °C')")
    assert page.input_value("#write [name=value]") == "90"


def test_filter_is_kept_in_url_and_names_are_escaped(open_page: Callable[..., Any]) -> None:
    page = open_page("vera", "tags")
    page.fill("[name=find]", "evil")
    page.wait_for_url(re.compile("find=evil"))
    page.wait_for_function("() => document.querySelectorAll('[data-tag]').length === 1")
    assert "<img src=x" in page.inner_text("[data-name='oven/odd'] small")
    assert page.locator("main img").count() == 0
    page.reload()
    assert page.input_value("[name=find]") == "evil"
    width = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
    page.set_viewport_size({"width": 390, "height": 800})
    assert page.evaluate(width) == 0
    page.click("[data-name='oven/odd'] a")
    page.wait_for_selector("#now.good")
    assert page.locator("[data-opens], dialog").count() == 0  # a viewer has no write controls
    assert page.evaluate(width) == 0


def test_typed_input_survives_configuration_change(
    open_page: Callable[..., Any], console: Console, plant: CountingUnits
) -> None:
    page = open_page("otto", "tags/oven/sp")
    page.wait_for_selector("#now.good")
    type_new_value(page, "42")
    file = console.gateway.config_dir / "gateway.yaml"
    before = file.read_text()
    file.write_text(before.replace('"tags": {', '"tags": {"first": {"at": "hr:104", "type": "uint16"},', 1))
    console.gateway.reload()
    try:
        page.wait_for_selector("#not-live:has-text('configuration has changed')")
        assert page.input_value("#write [name=value]") == "42"
        plant.setpoints[1, 100] = 55  # the tag now has a different number in the tag list
        page.wait_for_selector("#now .value:text-is('55')")
    finally:
        file.write_text(before)
        console.gateway.reload()


def test_clock_set_back_is_reported_and_page_stays_live(open_page: Callable[..., Any]) -> None:
    page = open_page("vera", "")

    def connected(browser: Any) -> None:
        times: list[int] = []  # per connection, so that a page reload starts the count again

        def forward(text: str) -> None:
            message = msgspec.json.decode(text)
            if "t" in message:
                times.append(message["t"])
                message["t"] -= 2 * 3_600_000 if len(times) > 2 else 0
            browser.send(msgspec.json.encode(message).decode())

        server = browser.connect_to_server()
        server.on_message(forward)

    page.route_web_socket(re.compile("/live$"), connected)
    page.goto(page.url.removesuffix("/") + "/tags")
    page.wait_for_selector("#not-live:has-text('set back by 2 h')")
    page.wait_for_selector("body:not(.not-live)")


@pytest.mark.long  # the second tier has nine tabs behind nginx
def test_nine_tabs_are_live(open_page: Callable[..., Any]) -> None:
    first = open_page("vera", "tags")
    pages = [first, *(first.context.new_page() for _ in range(8))]
    for page in pages[1:]:
        page.goto(first.url, wait_until="commit")
    for page in pages:
        page.wait_for_function("() => document.getElementById('clock')?.textContent.includes(':')")
