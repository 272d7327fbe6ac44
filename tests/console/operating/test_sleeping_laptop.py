"""After the computer wakes from sleep, a page shows no stale value as live and reports no clock change."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from tests.console.console_process import Console

pytestmark = pytest.mark.interop
NIGHT_MS = 8 * 3_600_000
SLEEPS = "const now = Date.now; window.slept = 0; Date.now = () => now() + window.slept;"
"""As in Chromium on Linux and macOS, the clock advances during sleep but `performance.now()` does not."""


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


def test_page_is_marked_not_live_after_sleep_and_recovers(open_page: Callable[..., Any]) -> None:
    """The page's connection is lost during sleep without any notification."""
    page, slept_ms, connections, is_awake = open_page("vera", ""), 0, 0, True

    def connected(browser: Any) -> None:
        nonlocal connections
        connections += 1
        number = connections

        def forward(text: str) -> None:
            if slept_ms and number == 1:
                return
            if not is_awake:
                server.send('"seen"')
                return
            message = msgspec.json.decode(text)
            browser.send(msgspec.json.encode({**message, "t": message["t"] + slept_ms}).decode())

        server = browser.connect_to_server()
        server.on_message(forward)

    page.route_web_socket(re.compile("/live$"), connected)
    page.add_init_script(SLEEPS)
    page.goto(page.url.removesuffix("/") + "/tags")
    page.wait_for_selector("#clock:has-text(':')")
    assert connections == 1
    slept_ms, is_awake = NIGHT_MS, False
    looks_dead = """(ms) => new Promise((done) => {
      window.slept = ms;
      setTimeout(() => done(document.body.classList.contains("not-live")), 1000);
    })"""
    assert page.evaluate(looks_dead, NIGHT_MS), "old values look live"
    is_awake = True
    page.wait_for_selector("body:not(.not-live)")
    assert connections > 1
    assert "clock was set" not in page.locator("#not-live").text_content()
