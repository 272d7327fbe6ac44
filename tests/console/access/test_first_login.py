"""The steps that `gateway init` prints lead to a running gateway, its console and a first administrator."""

import os
import re
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from tests.console.api_client import PASSWORD
from tests.console.first_run import ADDRESS, first_run
from tests.console.http_requests import log_in, send_request
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

pytestmark = pytest.mark.integration


@pytest.fixture
def site(tmp_path):
    with first_run(tmp_path) as run:
        yield run


def is_running(pid):
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


def test_the_printed_address_creates_the_administrator_once(site, chromium):
    address, logged = re.search(ADDRESS, site.printed)[0], re.search(ADDRESS, site.log)[0]
    page = chromium.new_page()
    requested = []
    page.on("request", lambda request: requested.append(request.url.partition("#")[0]))
    page.goto(address)
    page.wait_for_selector("[name=code]", state="hidden")
    assert page.url == f"{site.url}/login"
    for name, text in {"name": "anna", "password": PASSWORD, "again": PASSWORD}.items():
        page.fill(f"[name={name}]", text)
    page.click("button.main")
    page.wait_for_selector("#first-steps")
    assert page.locator("#first-steps a:not(.done)").count() == 4
    code = address.partition("=")[2]
    assert code not in "".join(requested) + site.log
    assert site.create_administrator(address) == site.create_administrator(logged) == 409
    assert not (site.folder / "state/first-code.json").exists()
    token = log_in(site.url, "anna", PASSWORD)
    assert "#code=" not in send_request(site.url, "GET", "system/logs", token=token).body.decode()
    files = send_request(site.url, "GET", "api/v1/config", token=token).json["files"]
    assert [file["name"] for file in files] == ["gateway.yaml"]


def test_the_console_is_restarted_survives_a_restart_and_stops_with_the_gateway(site):
    first = site.console_pid()
    os.kill(first, signal.SIGKILL)
    site.wait_for_log("#code=", 2)
    second = site.console_pid()
    assert second != first
    assert site.create_administrator(re.findall(ADDRESS, site.log)[-1]) == 200
    token = log_in(site.url, "anna", PASSWORD)
    assert send_request(site.url, "POST", "api/v1/restart", {}, token=token).code in (200, 202, 204)
    site.wait_for_log("gateway runs", 2)
    until(lambda: send_request(site.url, "GET", "api/v1/status", token=token).code == 200, "the gateway")
    assert site.console_pid() == second
    site.process.terminate()
    assert site.process.wait(scaled_timeout(30)) == 0
    assert not is_running(second)
    assert site.log.count("the console has ended") == 1


def test_expose_moves_the_running_console_which_ends_when_the_gateway_is_killed(site):
    site.url = f"http://127.0.0.1:{free_port()}"
    assert "listens there now" in site.command("console", "expose", site.url.removeprefix("http://"))
    code, *_, address = site.command("console", "code").split()
    assert address == f"{site.url}/login#code={code}"
    assert site.create_administrator(address) == 200
    console = site.console_pid()
    site.process.kill()
    until(lambda: not is_running(console), "the end of the console")
