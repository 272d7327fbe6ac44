"""Restarts are announced, shown as pending and requested in a browser; a harmful change can be confirmed."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.console.console_process import Console
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]


def edit(open_page: Callable[..., Any], console: Console, change: Callable[[Any], None]) -> Any:
    """Open the review dialog for a changed gateway.yaml."""
    api = console.client("erik")
    file = api("GET", "config/files/gateway.yaml").json
    change(config := json.loads(file["text"]))
    draft = {
        "files": {"gateway.yaml": json.dumps(config, indent=1)},
        "based_on": {"gateway.yaml": file["digest"]},
    }
    assert api("PUT", "config/draft", draft).code == 204
    page = open_page("erik", "configuration")
    page.wait_for_selector(".cm-line")
    page.click("#review")
    return page


def test_a_pending_restart_leads_to_the_button(open_page: Callable[..., Any], console: Console) -> None:
    config = json.loads((console.gateway.config_dir / "gateway.yaml").read_text())
    console.gateway.configure({**config, "journal": {"commit": "200ms"}})
    console.gateway.reload()
    page = open_page("erik", "tags")
    until(lambda: page.reload() and page.locator("#restart-pending").count(), "the banner")
    page.click("#restart-pending a")
    page.on("dialog", lambda dialog: dialog.accept())
    page.click("#restart")
    page.wait_for_selector("#result:has-text('restarting')")
    page.wait_for_selector("#restart-pending", state="detached")
    until(lambda: console.gateway.log.count("gateway runs") == 2, "the end of the second start")


def test_apply_announces_the_restart(open_page: Callable[..., Any], console: Console) -> None:
    page = edit(open_page, console, lambda config: config.update(journal={"history": {}}))
    page.wait_for_selector("dialog :text('The gateway restarts to apply the changes to journal')")
    page.click("dialog button:text-is('Apply and restart')")  # the browser confirms after the restart
    page.wait_for_selector("#revisions td:has-text('erik')")


def test_change_that_breaks_link_can_be_confirmed_anyway(
    open_page: Callable[..., Any], console: Console
) -> None:
    until(lambda: console.client("erik")("GET", "status").json["points"]["good"], "good tags")
    page = edit(
        open_page, console, lambda config: config["links"]["plc"].update(host=f"127.0.0.1:{free_port()}")
    )
    page.click("dialog button:text-is('Apply')")
    page.wait_for_selector("#notices:has-text('link plc is down')")
    page.click("button:text-is('Confirm anyway')")
    page.wait_for_selector("#notices:not(:has-text('pending confirmation'))", state="attached")
    assert console.client("erik")("GET", "config").json["reverted"] is None


def test_change_is_confirmed_after_a_file_failed_to_load(open_page, console):
    """A restart can begin between the requests for the list of files and for a changed file."""
    page = edit(open_page, console, lambda config: config["links"]["plc"].update(timeout="4s"))
    page.get_by_label("Reason for the change").fill("a longer timeout")
    page.route("**/config/files/gateway.yaml", lambda route: route.abort(), times=1)
    with page.expect_event("requestfailed", lambda request: request.url.endswith("gateway.yaml")):
        page.click("dialog button:text-is('Apply')")
    page.wait_for_selector("#revisions td:has-text('a longer timeout')")
    assert "changed" not in page.inner_text("#files") + page.inner_text("#notices")
