"""Browser dialogs for substituted values, secrets and jobs.

Other files cover set-points, alarms and files.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.console import console_in_memory as in_memory
from tests.console.console_process import Console
from tests.support.virtual_time import run
from tests.system.waiting import until

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


def test_substituted_value_is_shown_until_released(open_page: Callable[..., Any]) -> None:
    page = open_page("otto", "tags/oven/odd")
    page.wait_for_selector("#now.good")
    page.click("[data-opens=hold]")
    page.fill("#hold [name=value]", "much")
    page.fill("#hold [name=why]", "the <b>probe</b> is out")
    page.click("#hold button.main")
    page.wait_for_selector("#hold .problem:has-text('an integer')")
    page.fill("#hold [name=value]", "4711")
    page.click("#hold button.main")
    notice = page.wait_for_selector("#people .notice:has-text('Substituted as 4711')")
    assert "by otto since" in notice.inner_text()
    assert "the <b>probe</b> is out" in notice.inner_text()
    page.wait_for_selector("#now.uncertain .value:text-is('4711')")
    page.click("#people button.release")
    page.wait_for_selector("#people td:has-text('released from substituted')")
    page.wait_for_selector("#now.good .value:not(:text-is('4711'))")


def test_secret_can_be_set_but_not_read(open_page: Callable[..., Any], console: Console) -> None:
    erik = console.client("erik")

    def await_connections() -> None:
        """Wait until the secret change is complete; until then, no other change is accepted."""
        until(lambda: erik("GET", "config/change").json is None, "the end of the pending change")

    page = open_page("erik", "configuration")
    page.click("#secrets button:has-text('Add secret')")
    page.fill("dialog [name=name]", "broker")
    page.fill("dialog [name=value]", "hidden words")
    page.click("dialog button.main")
    page.wait_for_selector("#secrets tr:has-text('broker')")
    secret_file = console.gateway.state / "credentials/broker"
    assert secret_file.read_text() == "hidden words"
    await_connections()
    page.reload()
    page.wait_for_selector("#secrets tr:has-text('broker')")
    assert "hidden words" not in page.content()
    assert b"hidden" not in erik("GET", "config/secrets").body
    page.click("#secrets button:has-text('Replace')")
    assert page.input_value("dialog [name=value]") == ""
    page.click("dialog button:has-text('Delete')")
    page.wait_for_selector("#secrets tr:has-text('broker')", state="detached")
    await_connections()
    assert not secret_file.exists()


def test_buttons_stop_and_remove_jobs(open_page: Callable[..., Any], tmp_path: Path) -> None:
    """Use the console's rendering of two fake jobs. Other tests cover real jobs."""
    common = {
        "about": "plc",
        "by": "erik",
        "begun_ms": 1,
        "lines": ["unit 7"],
        "has_draft": False,
        "result": "",
    }
    jobs = [{**common, "id": "a1", "what": "scan", "state": "running"},
            {**common, "id": "b2", "what": "import", "state": "done"}]  # fmt: skip

    async def render() -> bytes:
        app, gateway = in_memory.console(tmp_path), in_memory.Gateway(lambda _: (200, {"jobs": jobs}))
        gateway.connect_console(app)
        return (
            await in_memory.send_request(app, "GET", "/system/jobs", cookie="gateway-session=of-anna")
        ).body

    with ThreadPoolExecutor() as pool:  # the browser uses this thread's event loop
        html, requests = pool.submit(lambda: run(render())).result(), list[tuple[str, str]]()

    def handle(route: Any) -> None:
        requests.append((route.request.method, route.request.url.rpartition("/")[2]))
        route.fulfill(status=204)

    page = open_page("erik")
    page.route("**/system/jobs", lambda route: route.fulfill(body=html, content_type="text/html"))
    page.route("**/api/v1/jobs/*", handle)
    page.goto("system/jobs")
    for kind, button, job in (("Scan", "Stop", "a1"), ("Import", "Remove", "b2")):
        with page.expect_response(f"**/api/v1/jobs/{job}"):
            page.locator("tr", has_text=kind).get_by_role("button", name=button).click()
    assert requests == [("DELETE", "a1"), ("DELETE", "b2")]
