"""The console under a path prefix of a reverse proxy, configured as in docs/start/console.md."""

from __future__ import annotations

from typing import Any

import pytest

from tests.console.console_process import PASSWORD

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("count", [2, pytest.param(9, marks=pytest.mark.long)])
def test_tabs_update_live_under_nginx_path_prefix(below: str, chromium: Any, count: int) -> None:
    context = chromium.new_context(base_url=below)
    elsewhere: list[str] = []
    context.on(
        "request",
        lambda request: (
            None if below in request.url.replace("ws:", "http:") else elsewhere.append(request.url)
        ),
    )
    first = context.new_page()
    first.goto("login")
    first.fill("[name=name]", "otto")
    first.fill("[name=password]", PASSWORD)
    first.click("button.main")
    first.wait_for_selector("#clock")
    assert first.url == below
    tabs = [first, *(context.new_page() for _ in range(count - 1))]
    for tab in tabs:
        tab.goto("tags")
    for tab in tabs:
        value = tab.locator("[data-name='oven/count'] .value")
        tab.wait_for_function(
            "([cell, before]) => Number(cell.textContent) > Number(before)",
            arg=[value.element_handle(), value.text_content()],
        )
    first.click("[data-name='oven/sp'] a")
    first.wait_for_selector("h1")
    assert first.url.startswith(f"{below}tags/")
    context.close()
    assert elsewhere == []


def test_a_large_backup_passes_nginx_and_its_own_errors_are_explained(below: str, chromium: Any) -> None:
    with chromium.new_context(base_url=below) as context:
        page = context.new_page()
        page.goto("login")
        page.fill("[name=name]", "anna")
        page.fill("[name=password]", PASSWORD)
        page.click("button.main")
        page.wait_for_selector("#clock")
        page.goto("system/backup")
        page.set_input_files(
            "[name=file]",
            {"name": "a.backup", "mimeType": "application/octet-stream", "buffer": bytes(1_500_000)},
        )
        with page.expect_response("**/restore/look"):  # follows a complete upload
            page.click("#restore button")
        script = """async () => {
          const { api } = await import(document.querySelector("script[src$='/console.js']").src);
          return api("PUT", "restore/file?from=0", new Blob([new Uint8Array(1100000)])).catch(String);
        }"""
        assert "client_max_body_size" in page.evaluate(script)
