"""Finding a patient, reading a receiver's response and correcting a copy in a browser."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from gateway.api.users.store import UserStore
from gateway.features.demo.ports import free_port
from tests.console.api_client import ApiClient
from tests.console.documents_site import start_with_documents
from tests.console.page_rig import FIND, SCRIPT
from tests.features.documents.repair.messages import hl7, send_mllp
from tests.support.peers import require
from tests.system.documents.document_rig import drop
from tests.system.waiting import until

pytestmark = pytest.mark.interop
NAMES = {1280: "MILLER", 390: "SMITH"}


class Laboratory(BaseHTTPRequestHandler):
    def do_POST(self):
        is_valid = self.rfile.read(int(self.headers["Content-Length"])).endswith(b"|F\r")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(hl7("ACK", "R", "MSA|AA" if is_valid else "MSA|AE||<b>Sex</b> must be F or M"))


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def change(config):
        url = f"http://127.0.0.1:{lab.server_port}/"
        config["documents"]["destinations"]["away"] = {"driver": "hl7", "url": url}
        config["documents"]["sources"]["his"] = {"driver": "hl7", "listen": f"127.0.0.1:{port}"}

    port = free_port()

    with HTTPServer(("127.0.0.1", 0), Laboratory) as lab:
        threading.Thread(target=lab.serve_forever, daemon=True).start()
        folder = tmp_path_factory.mktemp("site")
        site = start_with_documents(folder, plant, change)
        for user in ("otto", "vera"):
            UserStore(site.gateway.state).set_reads_documents(user, is_allowed=True)
        for number, name in NAMES.items():
            drop(
                folder / "ward",
                f"{number}.hl7",
                hl7("ADT^A01", f"C{number}", f"PID|||{number}||{name}^ANN|||W"),
            )
        drop(folder / "fhir", "broken.json", b"{")
        vera = ApiClient(site, "vera")
        until(lambda: len(vera("GET", "documents?outcome=refused").json["documents"]) == 2, "rejections")
        until(lambda: len(vera("GET", "documents").json["documents"]) == 3, "documents")
        site.hl7_port = port
        yield site
        site.kill()
        site.gateway.kill()
        lab.shutdown()


def test_a_viewer_can_search_but_not_correct(console):
    vera = ApiClient(console, "vera")
    found = vera("POST", "documents/find", {"text": "miller"}).json
    assert found["unreadable"] == 1
    correction = {"destination": "away", "set": {"PID-8": "M"}, "send": True}
    assert vera("POST", f"documents/{found['documents'][0]['id']}/corrections", correction).code == 403
    assert vera("POST", "documents/find", {"text": " "}).code == 400


def test_without_the_permission_a_search_says_that_it_omits_patients(open_page):
    page = open_page("erik", "documents")
    page.locator("#found a").first.wait_for()
    page.fill("[name=find]", "miller")
    page.press("[name=find]", "Enter")
    page.locator("#none", has_text="needs the permission").wait_for()


def test_a_value_without_a_field_is_an_error(open_page):
    page = open_page("otto", "documents")
    page.locator("#found a").first.wait_for()
    page.fill("[name=text]", "390")
    page.press("[name=text]", "Enter")
    page.locator("#fault", has_text="Enter both a field").wait_for()
    assert page.locator("#found a").count() == 0


@pytest.mark.parametrize("width", [pytest.param(1280, marks=pytest.mark.long), 390])
def test_operator_finds_corrects_and_resends_a_rejected_message(console, open_page, width):
    require("axe-core")
    page = open_page("otto", "documents", bypass_csp=True, viewport={"width": width, "height": 900})
    page.context.add_init_script(path=SCRIPT)
    page.fill("[name=patient]", NAMES[width].title())
    page.press("[name=patient]", "Enter")
    page.locator(".patient", has_text=f"{NAMES[width]} ANN, {width} (HOSP)").wait_for()
    page.locator("#found a").click()  # fails if there are several
    page.wait_for_url("**/documents/*/*")
    page.click("#responses")
    page.locator("#shown pre", has_text="<b>Sex</b> must be F or M").wait_for()
    page.click("text=Correct a copy")
    page.fill("[name=path]", "PID-8")
    for text in ("X", "F"):
        page.fill("#correction [name=text]", text)
        assert page.is_disabled("#send-copy")
        page.click("button:has-text('Compare')")
        page.wait_for_selector("#difference ins")
        assert page.locator("#difference td").all_text_contents() == ["W", text]
    assert page.evaluate(FIND, None) == []
    assert page.evaluate("document.documentElement.scrollWidth") == width
    page.click("#send-copy")
    page.wait_for_selector("text=This is a corrected copy of")
    erik, path = ApiClient(console, "erik"), page.url[page.url.index("documents/") :]
    until(lambda: erik("GET", path).json["outcomes"] == {"away": {"state": "delivered"}}, "the delivery")
    events = erik("GET", f"{path}/history").json["events"]
    assert ("correct", "otto") in [(event["did"], event.get("by")) for event in events]
    page.click("p:has-text('This is a corrected copy of') a")
    page.wait_for_selector("text=Corrected copies")
    page.wait_for_load_state()
    assert page.input_value("[name=destination]") == "away"
    page.click("text=Correct a copy")
    page.fill("[name=path]", "PID-8")
    page.fill("#correction [name=text]", "M")
    page.click("button:has-text('Compare')")
    page.locator("#difference .notice", has_text="would undo").wait_for()
    page.click("#send-copy")
    page.wait_for_selector("text=This is a corrected copy of")
    page.goto(page.url[: page.url.index("documents/")] + "documents")
    original = page.locator("#found tr", has_text=f"C{width}").last
    assert "has a corrected copy" in original.inner_text()


def test_an_integrator_sees_the_acknowledgement_and_the_rejected_messages(console, open_page):
    require("axe-core")
    send_mllp(console.hl7_port, hl7("ADT^A40", "SELF", "PID|||7||<b>ROE</b>", "MRG|7"))
    send_mllp(console.hl7_port, hl7("ADT^A08", "GOOD", "PID|||7||ROE"))
    assert ApiClient(console, "erik")("GET", "documents/rejected").code == 403
    page = open_page("vera", "documents", bypass_csp=True)
    page.context.add_init_script(path=SCRIPT)
    for number in range(2):  # on the list, and then on the document's page
        page.click("#rejected")
        page.click("summary:has-text('MRG-1: found the same patient')")
        message, acknowledgement = page.locator(".rejected pre").all_inner_texts()
        assert "<b>ROE</b>" in message
        assert "MSA|AE|SELF" in acknowledgement
        if not number:
            page.click("#found a:has-text('GOOD')")
            page.wait_for_url("**/documents/*/*")
    assert page.evaluate(FIND, None) == []
    page.click("#responses")
    page.locator("#shown pre", has_text="MSA|AA|GOOD").wait_for()
