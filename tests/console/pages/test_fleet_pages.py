"""The fleet page in a browser: what it shows, and who may stop, resume and roll back a roll-out."""

from __future__ import annotations

import hashlib

import pytest

from gateway.fleet.agent.views import AgentView, StickView
from gateway.fleet.diagnostics import Chunk
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.report import BoardImage, Installed, SavedCopy
from tests.console.complete_site import ODD
from tests.console.page_rig import FIND, SCRIPT
from tests.fleet.busy_fleet import busy_fleet, fleet_with_problems, live_report, serve_actions, served_at
from tests.fleet.coordinated_fleet import run_sync
from tests.support.peers import require

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(whole_site):
    return whole_site


@pytest.fixture
def fleet(console):
    fake_fleet = busy_fleet(ODD)
    with served_at(console.gateway.state, fake_fleet):
        yield fake_fleet


def test_gateway_that_is_not_a_fleet_server_returns_404(console):
    response = console.client("vera")("GET", "fleet")
    assert (response.code, "is not a fleet server" in response.json["detail"]) == (404, True)


def test_stopped_rollout_is_resumed_and_rolled_back(open_page, console, fleet):
    require("axe-core")
    page = open_page("anna", "you", bypass_csp=True, viewport={"width": 390, "height": 800})
    page.context.add_init_script(path=SCRIPT)
    page.goto("system/fleet")
    maps = page.locator("[aria-label='Roll-out 1']")
    assert "21 of 300 updated" in maps.inner_text()
    assert "pump-023 failed (2 failures, 1 allowed): <img src=x" in maps.inner_text()
    assert page.evaluate("document.documentElement.scrollWidth") == 390
    page.fill("[name=find]", "pump-02")
    page.check("[name=attention]")
    page.click("button:text('Search')")
    page.wait_for_url("**attention=on*")
    assert page.locator("#gateways tbody tr").count() == 2
    assert page.evaluate(FIND, None) == []

    maps.get_by_text("Resume").click()
    page.check("dialog[open] [name=retry]")
    page.fill("dialog[open] [name=why]", "the meters were unplugged")
    page.click("dialog[open] button.main")
    maps.get_by_text("Running").wait_for()
    assert fleet.rollout(1).failed == 0
    maps.get_by_text("Roll back", exact=True).click()
    page.click("dialog[open] button.main")
    maps.get_by_text("Returning").wait_for()
    page.click("a:text('Audit')")
    assert "user:anna" in page.locator("tr", has_text="the meters were unplugged").inner_text()
    deeds = console.client("anna")("GET", "audit?find=fleet-").json["deeds"]
    assert {(deed["did"], deed["about"]) for deed in deeds} >= {("fleet-return", "roll-out 1")}


def test_page_updates_automatically_and_viewer_has_no_actions(open_page, fleet):
    page = open_page("vera", "system/fleet?find=pump-001")
    assert page.locator("main button[data-opens]").count() == 0
    page.wait_for_selector("#clock:has-text(':')")
    fleet.report_phase("pump-001", "failed", number=2, reason="it hangs")
    page.wait_for_selector("#gateways >> text=it hangs")
    assert "Stopped" in page.locator("[aria-label='Roll-out 2']").inner_text()


def test_conditions_are_shown_and_an_administrator_downloads_a_log(open_page, console):
    fleet = fleet_with_problems()
    with served_at(console.gateway.state, fleet):
        page = open_page("anna", "system/fleet")
        rows = page.locator(".gateways tbody tr")
        assert "was ok" in rows.filter(has_text="pump-01").inner_text()
        assert "the gateway is not running" in rows.filter(has_text="pump-02").inner_text()
        assert rows.filter(has_text="pump-08").inner_text().count("unknown") == 5
        for width in (390, 1200, 1280, 1600):
            page.set_viewport_size({"width": width, "height": 800})
            assert page.evaluate("document.documentElement.scrollWidth") <= width
        page.click("[aria-label='Fetch log: pump-02']")
        page.click("dialog[open] button.main")
        page.wait_for_selector(".files >> text=waiting for its next report")
        [file] = console.client("anna")("GET", "fleet/files").json
        chunk = Chunk(id=file["id"], data=b"log", total_bytes=3, sha256=hashlib.sha256(b"log").hexdigest())
        run_sync(fleet.files.receive("pump-02", chunk))
        with page.expect_download() as download:
            page.click(".files >> text=Download")
        assert download.value.path().read_bytes() == b"log"
        assert console.client("vera")("GET", f"fleet/files/{file['id']}").code == 403


def test_saved_copy_is_acknowledged_and_drift_is_retried(open_page, console):
    fleet = fleet_with_problems()
    fleet.report_phase(
        "pump-02",
        "kept",
        installed=(Installed(kind="configuration", name="site", version="7", rollout=1, is_drifted=True),),
        boards=(BoardImage(device="boiler", firmware="boiler", version="1.0.0", image="ab" * 32),),
        saved_copies=(SavedCopy(id="1", file="<b>.yaml", copy="<b>.yaml.by-hand", rollout=1),),
    )
    with served_at(console.gateway.state, fleet):
        page = open_page("anna", "system/fleet")
        copy = page.get_by_text("it is saved as <b>.yaml.by-hand")
        copy.wait_for()
        page.click("[aria-label='Acknowledge: pump-02']")
        with page.expect_event("load"):  # the buttons of the reloaded page need its scripts
            page.click("dialog[open] button.main")
        copy.wait_for(state="detached")
        page.click("[aria-label='Retry: configuration site 7']")
        page.click("dialog[open] button.main")
        page.get_by_text("1 started and waiting").wait_for()


def test_only_a_connected_stick_is_imported_and_the_agent_learns_who_installs(open_page, console):
    requests = []

    async def status(_request):
        return AgentView(
            identity=Identity(gateway="gw", group="plants"),
            report=live_report("gw"),
            sticks=(StickView(folder="/media/stick"),),
        )

    async def record(request):
        requests.append((request.action, request.by, request.arguments))

    client, socket = console.client("erik"), Locations.from_state_dir(console.gateway.state).agent_socket
    with serve_actions(socket, {"status": status, "import": record, "install": record}):
        assert client("POST", "updates/import", {"folder": "/media/other"}).code == 404
        page = open_page("erik", "system/updates")
        page.click("button[data-opens=import]")
        with page.expect_event("load"):
            page.click("dialog[open] button.main")
        assert client("POST", "updates/3/install", {}).code == 204
    assert requests == [
        ("import", "user:erik", {"folder": "/media/stick"}),
        ("install", "user:erik", {"rollout": "3", "unless_stopped": "yes"}),
    ]
