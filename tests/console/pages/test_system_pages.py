"""Logs, audit and backups over the console's API, and a restore from the browser."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from tests.console import console_in_memory as in_memory
from tests.console.console_process import Console
from tests.console.page_rig import Client
from tests.support.timeouts import scaled_timeout
from tests.support.virtual_time import run
from tests.system.plant import CountingUnits
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def test_api_returns_log_and_audit_records(console: Console, plant: CountingUnits) -> None:
    anna = Client(console, "anna")
    anna.request("POST", "commands/oven/sp", {"value": 42})
    lines = anna.request("GET", "logs?find=gateway+runs")["lines"]
    assert [line["level"] for line in lines] == ["info"]
    record = anna.request("GET", "audit?find=anna+oven/sp")["deeds"][0]
    assert (record["by"], record["about"], record["value"], record["did"]) == (
        "anna",
        "oven/sp",
        "42",
        "verified",
    )
    table = anna.load("GET", "audit.csv?find=oven/sp").decode().splitlines()
    assert table[0] == "time,series,by,did,about,value,why"
    with pytest.raises(urllib.error.HTTPError, match="403"):
        Client(console, "otto").request("GET", "audit")


@pytest.mark.long  # test_restore_page.py also restores in a browser
def test_backup_is_downloaded_inspected_and_restored_in_browser(
    console: Console, plant: CountingUnits, open_page: Callable[..., Any], tmp_path: Path
) -> None:
    anna = Client(console, "anna")
    job = anna.wait_for_job(anna.request("POST", "backup", {"passphrase": "a long secret"})["id"])
    assert job["state"] == "done", job["lines"]
    file = tmp_path / job["result"]
    file.write_bytes(anna.load("GET", f"jobs/{job['id']}/result"))
    assert file.stat().st_size == job["size"]

    config_dir = console.gateway.config_dir
    written = (config_dir / "gateway.yaml").read_text()
    (config_dir / "gateway.yaml").write_text(written.replace('"hall"', '"somewhere"'))
    console.gateway.reload()
    epoch = console.gateway.status()["epoch"]
    page = open_page("anna", "system/backup")
    page.set_input_files("[name=file]", file)
    page.fill("#restore [name=passphrase]", "wrong secret")
    page.click("#restore button")
    page.locator("#result.bad", has_text="passphrase").wait_for()
    page.fill("#restore [name=passphrase]", "a long secret")
    page.click("#restore button")
    page.locator("#contents", has_text="Backup of gw1").wait_for()
    page.fill("#confirm [name=gateway]", "gw1")
    page.click("#confirm button")
    until(lambda: "backup restored" in console.gateway.log, "a restored gateway")
    console.gateway.await_log("gateway runs")
    until(lambda: console.gateway.log.count("gateway runs") == 2, "its second start")
    assert (config_dir / "gateway.yaml").read_text() == written
    port = console.gateway.log.rpartition("HTTP service listens")[2].split("127.0.0.1:")[1].split()[0]
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/v1/status", timeout=scaled_timeout(10)) as reply:
        status = json.load(reply)
    assert status["site"] == "hall"
    assert status["epoch"] > epoch
    page.wait_for_selector("body:not(.not-live)")
    page.locator("#result", has_text="Restored: the configuration of gw1 has been restored").wait_for()
    [restored] = [job for job in anna.request("GET", "jobs")["jobs"] if job["what"] == "restore"]
    assert (restored["state"], restored["by"]) == ("done", "anna")
    assert not list(console.gateway.state.rglob("uploaded.backup"))  # the upload is deleted after use


def test_button_transfers_cluster_leadership(open_page: Callable[..., Any], tmp_path: Path) -> None:
    """Use the console's rendering for a fake leader. tests/cluster covers real clusters."""
    members = [
        {
            "number": number,
            "address": f"10.0.0.{number}",
            "role": role,
            "is_connected": number != 3,
            "trouble": "",
        }
        for number, role in ((1, "voter"), (2, "voter"), (3, "voter"), (4, "witness"))
    ]
    cluster = {
        "name": "plant",
        "member": 1,
        "leader": 1,
        "survives": 1,
        "reason": "",
        "keys": 0,
        "members": members,
    }

    async def render() -> bytes:
        app, gateway = in_memory.console(tmp_path), in_memory.Gateway(lambda _: (200, {"cluster": cluster}))
        gateway.connect_console(app)
        cookie = "gateway-session=of-anna"
        return (await in_memory.send_request(app, "GET", "/system/cluster", cookie=cookie)).body

    def handle(route: Any) -> None:
        requests.append(route.request.post_data_json)
        route.fulfill(json={"done": "transfer is under way"})

    with ThreadPoolExecutor() as pool:  # the browser uses this thread's event loop
        html, requests = pool.submit(lambda: run(render())).result(), list[Any]()
    page = open_page("anna")
    page.route("**/system/cluster", lambda route: route.fulfill(body=html, content_type="text/html"))
    page.route("**/api/v1/cluster", handle)
    page.goto("system/cluster")
    buttons = page.get_by_role("button", name="Transfer leadership")
    assert buttons.count() == 1  # none for members that are disconnected or cannot lead
    buttons.click()
    page.wait_for_selector("text=leadership transfer to member 2")
    assert requests == [{"do": "transfer", "member": 2}]


def test_factory_reset_needs_gateway_name_and_shows_next_steps(
    open_page: Callable[..., Any],
) -> None:
    """The reset is mocked because the default ports may be in use. tests/features/backup checks what it
    deletes.
    """
    page = open_page("anna", "system/backup")
    page.fill("#reset [name=gateway]", "gw2")
    page.click("#reset button")
    page.locator("#result.bad", has_text="name to confirm").wait_for()
    page.route("**/api/v1/reset", lambda route: route.fulfill(status=202, json={}))
    page.route("**/api/v1/entry", lambda route: route.fulfill(json={"has_administrator": False}))
    page.fill("#reset [name=gateway]", "gw1")
    page.click("#reset button")
    page.locator("#reset-done", has_text="sudo gateway console code").wait_for()
    page.wait_for_url("**/login")


def test_one_button_drafts_the_settings_for_an_sd_card(open_page: Callable[..., Any]) -> None:
    page = open_page("erik", "system")
    page.click("#card-settings")
    page.wait_for_selector("dialog[open]:has-text('10s'):has-text('5s')")
    page.reload()
    page.click("#card-settings")
    page.wait_for_selector("#result:has-text('has these settings already')")
