"""No dead ends: advice names fields and pages, a fault has Edit and Test beside it, and forms take files."""

import json
import re
from collections import defaultdict

import pytest

from gateway.console.page_list import all_parts
from gateway.pipeline.plan.advice.open_listeners import REMEDY
from tests.console.advice_texts import runtime_messages
from tests.console.console_process import start_site
from tests.console.form_rig import FORM, control, drafted, error_at, fill, open_form, save
from tests.support.dead_port import dead_port
from tests.support.peers import mosquitto
from tests.system.process import no_tracebacks
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
WORD = {"type": "uint16"}
DBC = 'BO_ 256 Engine: 8 ECU\n SG_ Speed : 0|16@1+ (1,0) [0|8000] "rpm" Vector__XXX\n'
# The console has no page for these, so its advice shows them as commands.
TERMINAL_ONLY = re.compile(
    r"addresses pin|cancel-firmware|changed|frames|probe|release|scan|service|shadow|storage|support"
    r"|cluster (adopt-chunks|conflicts|drain|explain|get|give-back|init|join|key|leads|move|put|rejected)"
    r"|cluster (remove|replace-authority|resolve|restore|sites|snapshot|take-over|verify)|documents replay"
    r"|fleet (export|extend|go-back|init|join|pair|publish|renew)|redundancy (convert|init|sync)"
    r"|uplinks (forget|discard X --all)"
)
WORDED = """async (texts) => {
  const { adviceNodes } = await import(new URL(`${document.body.dataset.static}advice.js`, location.href));
  return texts.map((text) => {
    const node = document.createElement("p");
    node.append(...adviceNodes(text));
    const links = [...node.querySelectorAll("a")].map((link) => link.pathname);
    return [node.textContent, [...node.querySelectorAll("code")].map((code) => code.textContent), links];
  });
}"""


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site with a dead link, a rejected topic and a wrong password."""
    folder = tmp_path_factory.mktemp("site")
    (folder / "acl").write_text("topic readwrite gateway/#\n")
    (folder / "users").write_text("")
    (folder / "password").write_text("wrong")

    def change(config):
        url = f"mqtt://127.0.0.1:{broker.port}"
        config["alarms"] = {"own": True}
        config["links"] |= {
            "crane": {"driver": "modbus", "host": f"127.0.0.1:{dead_port()}"},
            "scada": {"driver": "modbus", "role": "server", "listen": "127.0.0.1:0"},
        }
        config["devices"]["hoist"] = {"link": "crane", "unit": 1, "tags": {"load": {"at": "hr:0", **WORD}}}
        config["devices"]["oven"]["tags"]["level"] = {"at": "hr:120", **WORD}
        config["expose"] = [
            {"link": "scada", "unit": 1, "points": {"hoist/load": {"at": "hr:0", **WORD}}},
            {"link": "scada", "unit": 2, "points": {"oven/sp": {"at": "hr:0", **WORD}}},
        ]
        config["expose"][1]["points"]["hoist/load"] = {"at": "hr:1", **WORD}
        login = {"username": "gw", "password_file": str(folder / "password"), "client_id": "locked"}
        config["uplinks"] = {
            "cloud": {"kind": "mqtt", "url": url},
            "locked": {"kind": "mqtt", "url": url, "status": False, **login},
        }
        config["publish"] = [
            {"match": "oven/sp", "uplink": name, "topic": f"{name}/{{tag}}"} for name in ("cloud", "locked")
        ]

    with mosquitto(folder / "broker", f"acl_file {folder}/acl\npassword_file {folder}/users") as broker:
        site = start_site(folder, plant, change)
        try:
            site.gateway.await_good("oven/*")
            yield site
        finally:
            site.kill()
            site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


@pytest.fixture
def erik(console):
    client = console.client("erik")
    yield client
    client("DELETE", "config/draft")


@pytest.fixture(scope="module")
def fields(console):
    groups = console.client("erik")("GET", "config/forms").json["groups"]
    return [field for group in groups.values() for field in group["fields"]]


def add(client, path, value):
    response = client("POST", "config/edits", {"operations": [{"op": "add", "path": path, "value": value}]})
    assert response.code == 200, response.json


def test_every_message_names_fields_and_pages(open_page, console, fields):
    labels = defaultdict(set)
    for field in fields:
        labels[field["key"]].add(field["label"])
    labels["retry"].add("Resend")  # in a message, it is the action on documents
    del labels["uid"]  # only the editor has it
    messages, wrong, pages = runtime_messages(), [], set()
    worded = open_page("anna", "you").evaluate(WORDED, messages)
    for message, (text, codes, links) in zip(messages, worded, strict=True):
        pages.update(links)
        commands = [code.removeprefix("gateway ") for code in codes if code.startswith("gateway ")]
        wrong += [(command, text) for command in commands if not TERMINAL_ONLY.match(command)]
        unquoted = re.sub(r"""(?<!\w)('[^'`]*'|"[^"`]*")(?!\w)""", "", message)
        for marked, bare in re.findall(r"`(\w+)(?:: [^`]*)?`|(?<![\w/.=`-])(\w+_\w+)(?![\w/=`-])", unquoted):
            is_named = any(f"“{label}" in text for label in labels.get(marked or bare, ()))
            if (marked or bare) in labels and not is_named and not any(bare and bare in c for c in codes):
                wrong.append((marked or bare, text))
    assert wrong == []
    declared = {page.path for page in all_parts().pages}
    assert {re.sub(r"^/uplinks/.*", "/uplinks/{uplink}", path) for path in pages} <= declared
    assert len(pages) > 10


def test_a_key_is_shown_with_the_label_of_its_field(open_page):
    worded = open_page("anna", "you").evaluate(WORDED, ["`primary` in this tag", REMEDY])
    assert [text for text, _, _ in worded] == [
        "“Includes the CT ratio” in this tag",
        "Set “Allowed clients” to the addresses that may connect, or to the word any",
    ]


def test_every_field_for_a_file_takes_an_upload(fields):
    files = [
        field
        for field in fields
        if re.search(r"_file$|^(ca|cert|eds|packages)$", field["key"])
        or re.search(r"\(PEM\)|\bDBC\b", field.get("help", ""))
    ]
    assert len(files) > 50
    assert [field["key"] for field in files if not {"is_file", "is_secret"} & field["shape"].keys()] == []


def test_overview_and_alarms_lead_to_the_remedy(open_page):
    page = open_page("erik")
    page.wait_for_selector("#findings tr:has-text('locked'):has-text('“User name”, “Password”')")
    page.wait_for_selector("#recent-messages small")
    page.wait_for_selector("#findings tr:has-text('cloud') a:has-text('rejected messages')")
    assert not re.search(r"`|password_file|gateway uplinks|\w=\w", page.inner_text("#overview"))
    page.click("#findings a:has-text('rejected messages')")
    page.wait_for_selector("#rejected :text('cloud/sp')")

    page.goto("tags/oven/sp")
    page.wait_for_selector(".steps li:has(a[href$='uplinks/locked']):has-text('“User name”, “Password”')")
    page.wait_for_selector(".steps [aria-label='Test locked']")

    page.goto("alarms")
    page.click("[data-alarm^='link crane'] [aria-label='Test crane']")
    page.wait_for_selector("#test-result[data-outcome=failed]")
    page.goto("links/scada")  # as the alarm of a server does
    assert page.url.endswith("/servers/scada")


def test_link_device_and_tag_have_the_same_advice_with_edit_and_test(open_page, console):
    page, advice = open_page("erik"), []
    for path in "links/crane", "devices/hoist", "tags/hoist/load":
        page.goto(path)
        page.wait_for_selector(".diagnosis[data-cause=no_connection] button:has-text('Edit')")
        advice.append(page.locator(".diagnosis li").all_inner_texts())
        assert page.is_visible(".diagnosis button:text-is('Test')")
        viewed = console.client("vera").page(f"/{path}").body
        assert (b"What to try" in viewed, b"data-form" in viewed) == (True, False)
    assert advice[0] == advice[1] == advice[2] != []
    page.click(".diagnosis button:text-is('Test')")
    page.wait_for_selector("#test-result[data-outcome=failed]")


def test_a_second_link_to_an_address_is_told_the_first(open_page, plant):
    page = open_page("erik", "connections")
    open_form(page, kind="link")
    fill(page, {"driver": "modbus", "name": "again", "host": f"127.0.0.1:{plant.port}"})
    page.click(f"{FORM} button.main")
    assert error_at(page, "host").endswith(
        "expected another address, or the devices on the existing link 'plc'."
    )


def test_the_can_form_takes_its_database(open_page, erik, tmp_path):
    add(erik, ["links", "bus"], {"driver": "can", "interface": "virtual", "channel": "remedies"})
    add(erik, ["devices", "engine"], {"link": "bus"})
    page = open_page("erik", "devices/engine/browse")
    page.wait_for_selector("#browse-notice:has-text('has no database')")
    page.click("#browse-edit-link")
    for text in DBC.replace("Speed", "Old"), DBC:  # a new version replaces the first in the list
        (file := tmp_path / "truck.dbc").write_text(text)
        before = control(page, "database").input_value()
        control(page, "database.file").set_input_files(file)
        until(lambda before=before: control(page, "database").input_value() != before, "the upload")
    save(page)
    assert re.fullmatch(r"uploads/truck-\w{12}\.dbc", drafted(erik, "links", "bus", "database"))
    page.wait_for_selector("#browse-nodes :text('Engine')")


def test_a_sample_message_gives_its_fields_once(open_page, console, erik, tmp_path):
    add(erik, ["links", "sensors"], {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{dead_port()}"})
    add(erik, ["devices", "room"], {"link": "sensors", "topic": "room"})
    page, file = open_page("erik", "devices/room/browse"), tmp_path / "sample.json"

    def pick(message):
        file.write_text(json.dumps(message))
        page.click("#browse-import")
        page.set_input_files("#tag-import [name=file]", file)
        page.click("#tag-import button:text-is('Read')")
        page.click("#tag-import button:text-is('Pick these tags')")
        page.wait_for_selector("#browse-picks li")
        return page.locator("#browse-picks [name=name]").evaluate_all("(all) => all.map((e) => e.value)")

    message = {"temperature": 21.5, "power": {"low": False}}
    assert pick(message) == ["temperature", "power_low"]
    page.fill("#browse-picks [name=name] >> nth=1", "empty")
    page.click("#browse-add")
    page.wait_for_selector("#browse-added:visible")
    assert drafted(erik, "devices", "room", "tags", "empty") == {"at": "power.low", "type": "bool"}
    assert pick(message | {"humidity": 40.5}) == ["humidity"]
    assert page.inner_text("#browse-present").endswith("already has them: temperature, empty.")


def test_the_export_of_a_server_can_be_imported(open_page, erik, tmp_path):
    (file := tmp_path / "scada.xlsx").write_bytes(erik("GET", "servers/scada/addresses.xlsx").body)
    page = open_page("erik", "devices")
    page.click("[data-action=import]")
    page.set_input_files("#tag-import [name=file]", file)
    page.wait_for_selector("#tag-import :text('There is nothing to import')")


def test_removing_a_served_device_offers_to_stop_serving_it(open_page, erik):
    page = open_page("erik", "devices/hoist")
    page.click("text=Edit device …")
    page.click(f"{FORM} >> text=Remove …")
    offer = page.locator("#question label:has-text('Also stop serving its tags on scada') input")
    offer.uncheck()
    page.click("#question .main")
    failure = page.wait_for_selector("#question .notice.bad:visible").inner_text()
    assert (
        failure == "Not removed: hoist is still used by a set of exposed tags: change or remove that first."
    )
    offer.check()
    page.click("#question .main")
    page.wait_for_selector("#draft-bar[data-state=draft]")
    assert drafted(erik, "expose", 0) == {
        "link": "scada",
        "unit": 2,
        "points": {"oven/sp": {"at": "hr:0", **WORD}},
    }


def test_the_menu_keeps_its_words_in_large_text(open_page):
    page = open_page("anna", "you", bypass_csp=True)
    page.add_style_tag(content=".menu, .menu * { font-size: 2rem !important; }")
    broken = """(links) => links.filter((link) => {
      const range = document.createRange();
      range.selectNodeContents(link.firstChild);
      return range.getClientRects().length > 1;
    }).map((link) => link.textContent)"""
    assert page.locator(".menu a").evaluate_all(broken) == []


def test_the_page_of_a_renamed_tag_follows_it(open_page):
    page = open_page("erik", "tags/oven/level")
    page.click("text=Edit tag …")
    save(page, {"name": "height"})
    page.click("#draft-review")
    page.click("#review-dialog button.main:enabled")
    page.wait_for_selector("h1:text-is('height')")
    assert page.url.endswith("/tags/oven/height")
