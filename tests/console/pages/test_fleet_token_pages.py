"""Enrolment tokens in a browser and in the API, with a real fleet server."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.enrolment import enrol
from gateway.fleet.pairing.token import parse_token, token_id
from tests.console.page_rig import FIND, SCRIPT
from tests.fleet.server.servers import RunningServer, new_gateway
from tests.support.peers import require

pytestmark = pytest.mark.interop


class _Server(RunningServer):
    def send_request(self, *arguments, **keywords):
        with ThreadPoolExecutor(1) as pool:  # the browser's event loop runs in this thread
            return pool.submit(super().send_request, *arguments, **keywords).result()


@pytest.fixture
def server(console, tmp_path):
    socket = Locations.from_state_dir(console.gateway.state).server_socket
    socket.parent.mkdir(exist_ok=True)
    with closing(_Server(tmp_path)) as running:
        socket.symlink_to(running.locations.server_socket)
        yield running
        socket.unlink()


def test_an_administrator_creates_and_revokes_a_token(open_page, console, server, tmp_path):
    require("axe-core")
    page = open_page("anna", "you", bypass_csp=True, viewport={"width": 390, "height": 800})
    page.context.add_init_script(path=SCRIPT)
    page.goto("system/fleet")
    page.click("a:text('Enrolment tokens')")
    page.click("button:text('Create token')")
    for name, value in {"group": "plants", "uses": "5", "url": server.url, "note": "<img src=x>"}.items():
        page.fill(f"dialog[open] [name={name}]", value)
    page.click("dialog[open] form button.main")
    page.wait_for_selector("dialog[open] .result:not([hidden])")
    text = page.input_value("dialog[open] textarea")
    token = parse_token(text.encode())
    enrol(new_gateway(tmp_path / "a"), token, url=token.url, template="pump-1")
    with pytest.raises(FleetError, match="a token cannot replace a gateway"):
        enrol(new_gateway(tmp_path / "b"), token, url=token.url, template="pump-1")
    page.click("button:text('Done')")

    row = page.locator("tr", has_text=token_id(token.secret))
    assert all(part in row.inner_text() for part in ("1 of 5", "user:anna", "<img src=x>"))
    assert "last rejected pump-1" in page.inner_text("main")
    assert page.evaluate("document.documentElement.scrollWidth") == 390
    assert page.evaluate(FIND, None) == []
    row.get_by_text("Revoke").click()
    page.click("dialog[open] button.main")
    row.get_by_text("revoked").wait_for()

    api = console.client("anna")
    deeds = api("GET", "audit?find=fleet-token").json["deeds"]
    assert {deed["did"] for deed in deeds} == {"fleet-token-create", "fleet-token-revoke"}
    for path in ("fleet/tokens", "fleet/audit", "audit"):
        assert text[-40:] not in str(api("GET", path).json)
    assert api("POST", "fleet/tokens", {"group": "plants", "uses": 0}).code == 400


def test_an_administrator_replaces_a_gateway(console, server):
    server.pair("pump-7")
    pairing = server.start_pairing("spare")
    admission = {"code": str(pairing.code), "group": "plants", "name": "pump-7"}
    api = console.client("anna")
    assert api("POST", "fleet/gateways", admission).code == 409
    assert api("POST", "fleet/gateways", admission | {"replace": True}).code == 204
    assert pairing.result().gateway == "pump-7"
    assert (
        api("GET", "fleet/audit").json[-1]["did"] == "replaced pump-7 with a gateway that has different keys"
    )
