"""The configuration is edited in a browser, and rolls back automatically unless it is confirmed."""

from __future__ import annotations

import http.client
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.console.api_client import ApiClient
from tests.console.console_process import PASSWORD, Console, start_site
from tests.console.http_requests import log_in, send_request
from tests.support.timeouts import scaled_timeout
from tests.system.plant import CountingUnits
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]

SITE = """\
version: 1
gateway: {{name: gw1}}
http: {{listen: "127.0.0.1:0"}}
scan: {{normal: 200ms}}  # ask Otto first
links:
  plc: {{driver: modbus, host: "127.0.0.1:{port}", timeout: 3s}}
include: devices/*.yaml
"""
OVEN = """\
devices:
  oven:
    link: plc
    unit: 1
    tags:
      count: {at: "hr:0", type: uint32}
"""


@pytest.fixture(scope="module")
def console(plant: CountingUnits, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    """A console whose configuration consists of two hand-written files."""
    site = start_site(tmp_path_factory.mktemp("site"), plant)
    config_dir = site.gateway.config_dir
    (config_dir / "devices").mkdir()
    (config_dir / "devices" / "oven.yaml").write_text(OVEN)
    (config_dir / "gateway.yaml").write_text(SITE.format(port=plant.port))
    site.gateway.reload()
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log + site.gateway.logs()


@pytest.fixture
def oven(console: Console) -> Iterator[Path]:
    """The device's configuration file, which is restored after each test."""
    yield (path := console.gateway.config_dir / "devices" / "oven.yaml")
    path.write_text(OVEN)


def open_oven(page: Any) -> Any:
    page.click("#files button:has-text('oven.yaml')")
    page.wait_for_selector(".cm-line:has-text('unit')")
    return page


def type_after(page: Any, line: str, text: str) -> None:
    page.locator(".cm-line", has_text=line).click()
    page.keyboard.press("End")
    page.keyboard.type(text)


def apply(page: Any) -> None:
    """Apply the draft, and leave the confirmation to the user."""
    page.click("#review")
    page.get_by_label("Confirm automatically").uncheck()
    page.click("dialog button:text-is('Apply')")


def test_error_is_shown_at_its_line(open_page: Callable[..., Any], oven: Path) -> None:
    page = open_oven(open_page("erik", "configuration"))
    type_after(page, "unit: 1", "\nlnk: plc")
    error = page.wait_for_selector("#faults button")
    assert error.text_content().startswith("devices/oven.yaml:5:5: found unknown key 'lnk'")
    assert page.locator(".cm-lintRange-error").text_content() == "lnk"
    page.click("#undo-file")
    page.wait_for_selector("#verdict:has-text('No errors')")
    for line, typed, offered, expected in (
        ("unit: 1", "\ndem", "demote", "demote: "),
        ("count:", "\nr3: {at: 'hr:3', scan: n", "normal", "scan: normal"),  # defined in another file
        ("count:", "\nr2: {at: 'hr:2', type: uint1", "uint16", "r2: {at: 'hr:2', type: uint16}"),
        ("count:", "\n<script>alert(1)</script>: {at: 'hr:2'}", "", "<script>alert(1)</script>"),
    ):
        type_after(page, line, typed)
        if offered:
            page.click(f".cm-tooltip-autocomplete li:has-text('{offered}')")
        assert page.locator(".cm-line", has_text=expected).count() == 1
    page.wait_for_selector("#faults button:has-text('<script>alert(1)</script>')")
    page.click("#undo-file")
    assert oven.read_text() == OVEN


def test_draft_survives_closed_tab_logout_and_manual_edit(
    open_page: Callable[..., Any], console: Console, oven: Path
) -> None:
    page = open_oven(open_page("erik", "configuration", viewport={"width": 390, "height": 800}))
    assert page.evaluate("document.documentElement.scrollWidth") == 390
    with page.expect_response("**/config/draft"):
        type_after(page, "unit: 1", "0")
    page.context.close()
    assert console.client("erik")("DELETE", "session").code == 204
    oven.write_text(by_hand := f"{OVEN}# by hand\n")
    reopened = open_oven(open_page("erik", "configuration"))
    reopened.click("button:has-text('Compare versions')")
    reopened.wait_for_selector("dialog p:has-text('machine changed this file too. The changes merge')")
    reopened.click("dialog button:has-text('Use merged text')")
    reopened.wait_for_selector(".cm-line:has-text('# by hand')")
    assert reopened.locator(".cm-line", has_text="unit: 10").count() == 1
    assert "oven.yaml changed" in reopened.locator("#files [aria-current]").text_content()
    with reopened.expect_response("**/config/draft"):
        reopened.click("#undo-file")
    assert oven.read_text() == by_hand


@pytest.mark.parametrize("path", [pytest.param("config", marks=pytest.mark.long), "config/draft"])
def test_draft_is_opened_after_gateway_was_unavailable_at_page_load(
    open_page: Callable[..., Any], console: Console, path: str
) -> None:
    erik = console.client("erik")
    page = open_oven(open_page("erik", "configuration"))
    with page.expect_response("**/config/draft"):
        type_after(page, "unit: 1", "0")
    page.context.close()
    reopened = open_page("erik", "you")
    reopened.route(
        f"**/api/v1/{path}", lambda route: route.fulfill(status=503, json={"title": "unavailable"}), times=1
    )
    reopened.goto("configuration")
    open_oven(reopened)  # clicks as soon as the page accepts input
    assert reopened.locator(".cm-line", has_text="unit: 10").count() == 1
    assert reopened.locator("#notices .bad").count() == 0
    reopened.context.close()
    erik("DELETE", "config/draft")


def test_confirmed_change_is_kept_with_its_comments(
    open_page: Callable[..., Any], console: Console, oven: Path
) -> None:
    page = open_oven(open_page("erik", "configuration"))
    type_after(page, "count:", "\nr2: {at: 'hr:2', type: uint16}  # new")
    page.click("#review")
    page.wait_for_selector("dialog li:has-text('1 tag added')")
    assert page.locator("dialog ins", has_text="# new").count() == 1
    page.click("dialog button:text-is('Apply')")  # the browser confirms a healthy change
    page.wait_for_selector("#revisions td:has-text('erik')")
    assert oven.read_text() == OVEN + "      r2: {at: 'hr:2', type: uint16}  # new\n"
    tags = open_page("vera", "tags")
    tags.wait_for_selector("text=r2")


def test_editor_reports_read_only_configuration(open_page: Callable[..., Any]) -> None:
    """The detection itself is tested in tests/api/management, because root can write everywhere."""
    page = open_page("erik", "you")
    reason = "the service may not write there"
    page.route(
        "**/api/v1/config", lambda route: route.fulfill(json={**route.fetch().json(), "read_only": reason})
    )
    page.goto("configuration")
    page.wait_for_selector(f"#notices:has-text('The configuration is read-only: {reason}')")


def test_only_a_new_connection_confirms(console: Console, oven: Path) -> None:
    headers = {"Authorization": f"Bearer {log_in(console.url, 'erik', PASSWORD)}"}
    old = http.client.HTTPConnection(console.url.removeprefix("http://"), timeout=scaled_timeout(10))

    def send(method: str, path: str, body: object = None) -> Any:
        old.request(method, f"/api/v1/config{path}", json.dumps(body), headers)
        response = old.getresponse()
        return response.status, json.loads(response.read() or b"null"), response.getheader("connection")

    send("GET", "")
    files = {"files": {"devices/oven.yaml": OVEN + "# new\n"}}
    digest = send("GET", "/files/devices/oven.yaml")[1]["digest"]
    other = send_request(
        console.url,
        "POST",
        "api/v1/config/apply",
        files | {"based_on": {"devices/oven.yaml": digest}},
        **headers,
    )
    assert other.code == 202, other
    code, problem, connection_header = send("POST", "/confirm", {})
    assert (code, problem["field"], connection_header) == (409, "connection", "close")
    assert send("POST", "/confirm", {})[0] == 202
    until(lambda: send("GET", "/change")[1] is None, "its end")
    old.close()
    assert oven.read_text().endswith("# new\n")


def test_second_concurrent_editor_merges_changes_and_resolves_conflict(
    open_page: Callable[..., Any], oven: Path
) -> None:
    oven.write_text(OVEN)
    second = open_oven(open_page("erik", "configuration"))
    first = open_oven(open_page("anna", "configuration"))
    type_after(second, "unit: 1", "  # the first")
    type_after(second, "uint32", "  # of Erik")
    type_after(first, "uint32", "  # of Anna")
    type_after(first, "devices:", "  # all of them")
    apply(first)
    first.click("button:text-is('Confirm')")
    until(lambda: "# of Anna" in oven.read_text(), "her version")
    first.wait_for_selector("#revisions td:has-text('anna')")

    apply(second)  # 409
    second.click("button:has-text('Compare versions')")
    second.wait_for_selector(
        "dialog p:has-text('anna changed this file too. One conflict needs your choice')"
    )
    assert [legend.inner_text()[:8] for legend in second.locator("dialog legend").all()] == [
        "1. Only ",
        "2. Only ",
        "3. Confl",
    ]
    use = second.locator("dialog button:has-text('Use merged text')")
    assert use.is_disabled()
    second.click("dialog .conflict label:has-text('Theirs')")
    use.click()
    apply(second)
    second.click("button:text-is('Confirm')")
    expected = OVEN.replace("devices:", "devices:  # all of them").replace("unit: 1", "unit: 1  # the first")
    until(lambda: oven.read_text() == expected.replace("uint32}", "uint32}  # of Anna"), "both versions")
    second.wait_for_selector("#notices:not(:has-text('pending confirmation'))", state="attached")


def test_unconfirmed_change_rolls_back_after_connection_loss(
    open_page: Callable[..., Any], console: Console, oven: Path
) -> None:
    page = open_oven(open_page("erik", "configuration"))
    type_after(page, "unit: 1", "0")
    page.click("#review")
    option = page.wait_for_selector("dialog [name=within] option", state="attached")
    option.evaluate("option => { option.value = '5'; }")
    page.get_by_label("Confirm automatically").uncheck()
    page.click("dialog button:text-is('Apply')")
    until(lambda: "unit: 10" in oven.read_text(), "the new configuration")
    console.kill()
    until(lambda: oven.read_text() == OVEN, "the previous configuration")
    console.gateway.await_log("rolled back to the previous configuration")
    console.start()


def test_killed_gateway_starts_with_previous_configuration(
    open_page: Callable[..., Any], console: Console, oven: Path
) -> None:
    page = open_oven(open_page("erik", "configuration"))
    type_after(page, "unit: 1", "0")
    apply(page)
    page.wait_for_selector("text=is pending confirmation")
    console.gateway.kill()
    assert "unit: 10" in oven.read_text()
    console.gateway.start()
    assert oven.read_text() == OVEN
    until(lambda: console.log.count("connected to the gateway") == 2, "a console that has its gateway")
    reopened = open_oven(open_page("erik", "configuration"))
    reopened.wait_for_selector("text=was rolled back: the gateway stopped before the change was committed")
    assert reopened.locator(".cm-line", has_text="unit: 10").count() == 1  # the user's draft is still there


def test_discovered_devices_open_in_editor(
    open_page: Callable[..., Any], console: Console, plant: CountingUnits, oven: Path
) -> None:
    plant.counts[2] = 0  # a second unit is connected
    ApiClient(console, "erik")("DELETE", "config/draft")
    page = open_page("erik", "links/plc")
    page.click("#find")
    page.fill("#discovery [name=units]", "1-2")
    page.click("#discovery summary")
    page.fill("#discovery [name=range]", "hr:0-7")
    page.click("#discovery .main")
    page.click("#discovery a:has-text('Open in editor')")
    page.wait_for_selector(".cm-line:has-text('unit: 2')")
    page.wait_for_selector("#notices :text('unit-1 is already configured as oven')")
    page.wait_for_selector("#verdict:has-text('No errors')")
    page.wait_for_selector("#files [aria-current]:has-text('devices/plc.yaml')")
    assert list(oven.parent.iterdir()) == [oven]  # nothing is applied automatically
    with page.expect_response("**/config/draft"):
        page.click("#undo-file")


def test_list_is_imported_and_invalid_requests_are_rejected_immediately(console: Console) -> None:
    erik = ApiClient(console, "erik")
    table = "Name;Host;Slave;Address;Type;Comment\nspeed;10.0.0.3;4;40001;UINT16;Počet\n".encode("cp1250")
    query = "format=csv&file=My%20list.csv&option=addresses%3Dmodicon&encoding=cp1251"  # unlike the guess
    job = erik("POST", f"import?{query}", table)
    assert job.code == 202, job.body
    path = f"jobs/{job.json['id']}"
    finished = until(
        lambda: status if (status := erik("GET", path).json)["state"] != "running" else None, "the job"
    )
    assert finished["has_draft"], finished
    draft = erik("POST", f"{path}/draft", {}).json
    assert list(draft["files"]) == ["devices/My_list.yaml"]
    assert "speed" in draft["files"]["devices/My_list.yaml"]
    assert "Počet".encode("cp1250").decode("cp1251") in draft["files"]["devices/My_list.yaml"]
    assert erik("DELETE", path).code == 204
    assert erik("GET", path).code == 404
    for body, field in [
        ({"link": "nix"}, "link"),
        ({}, "driver"),
        ({"link": "plc", "options": {"step": "0"}}, "step"),
        ({"link": "plc", "options": {"out": "/etc/x"}}, "out"),
        ({"link": "plc", "options": {"host": "10.0.0.3"}}, "link"),
        ({"driver": "modbus", "options": {"line": "19200-8E1"}}, "options"),
        ({"driver": "modbus", "options": {"host": []}}, "options"),
    ]:
        rejected = erik("POST", "scan", body)
        assert (rejected.code // 100, rejected.json["field"]) == (4, field), rejected.body
    assert erik("POST", "import?format=csv&file=x.csv").json["field"] == "file"


def test_opcua_server_is_imported(console: Console, tmp_path: Path) -> None:
    """The import tool opens its own connection, which needs a folder for its certificate."""
    (tmp_path / "gateway.yaml").write_text(
        'version: 1\ngateway: {name: x}\nlinks: {press: {driver: opcua, url: "opc.tcp://127.0.0.1:4840"}}\n'
        'devices: {press-1: {link: press, tags: {temp: {at: "ns=2;s=Temp", type: float}}}}\n'
    )
    command = [sys.executable, "-m", "gateway.cli.main", "simulate", "opcua", str(tmp_path)]
    with subprocess.Popen([*command, "--listen", "127.0.0.1:0"], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            match = re.search(r"listening on (\S*?)(127\.0\.0\.1:\d+)", server.stdout.readline())
            assert match is not None
            erik = ApiClient(console, "erik")
            job = erik("POST", f"import?format=opcua&file={match[2]}")
            assert job.code == 202, job.body
            path = f"jobs/{job.json['id']}"
            done = until(
                lambda: status if (status := erik("GET", path).json)["state"] != "running" else None,
                "the job",
            )
            assert done["has_draft"], done
            assert "2;s=Temp" in str(erik("POST", f"{path}/draft", {}).json["files"])
        finally:
            server.terminate()


def test_a_scan_can_be_stopped(console: Console, plant: CountingUnits) -> None:
    erik = ApiClient(console, "erik")
    plant.is_silent = True
    try:
        job = erik("POST", "scan", {"link": "plc", "options": {"timeout": "5s"}}).json
        assert erik("POST", "scan", {"link": "plc"}).code == 409
        path = f"jobs/{job['id']}"
        until(lambda: erik("GET", path).json["lines"], "its first line")
        assert erik("DELETE", path).code == 204
        until(
            lambda: (status := erik("GET", path).json)["ended_ms"] and status["state"] == "cancelled",
            "its end",
        )
    finally:
        plant.is_silent = False


def test_pasted_registers_and_documents_are_translated(open_page: Callable[..., Any]) -> None:
    page = open_page("erik", "translation?tag=oven/count")
    page.fill("#tag [name=data]", "1 2")
    page.check("#tag [name=decimal]")
    page.click("#tag .main")
    page.wait_for_selector("#result .large:has-text('65538')")
    page.click("#way-registers")
    page.select_option("[name=by]", "map:eastron-sdm630")
    page.fill("[name=given]", "ir:0: 4366 3334")
    page.click("#registers .main")
    page.wait_for_selector("#result tr:has-text('voltage-l1'):has-text('230.2')")
    page.click("[data-map=eastron-sdm630] button")
    page.wait_for_selector("[data-map=eastron-sdm630]:has-text('all 4 passed')")
