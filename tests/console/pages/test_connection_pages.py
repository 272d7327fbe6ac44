"""The pages that explain a connection: a bad tag, an uplink, a server and the certificates."""

import csv
import hashlib
import io
import re
import socket
import zipfile

import pytest

from gateway.features.demo.ports import free_port
from tests.console.console_process import start_site
from tests.console.form_rig import save
from tests.console.page_rig import audit
from tests.support.dead_port import dead_port
from tests.support.peers import mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.process import no_tracebacks
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
ODD = "=1+1 <b>Größe</b>"
WORD = {"type": "uint16"}


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site whose broker rejects its topics, and whose OPC UA link is a client of its own server."""
    folder, port = tmp_path_factory.mktemp("site"), free_port()
    (folder / "acl").write_text("topic readwrite gateway/#\ntopic readwrite allowed\n")
    plant.setpoints[1, 120] = 42

    def change(config):
        config["links"]["plc"]["timeout"] = "60s"
        config["links"] |= {
            "crane": {"driver": "modbus", "host": f"127.0.0.1:{dead_port()}"},
            "scada": {"driver": "modbus", "role": "server", "listen": "127.0.0.1:0"},
            "mes": {
                "driver": "opcua",
                "role": "server",
                "listen": f"127.0.0.1:{port}",
                "anonymous": "viewer",
            },
            "press": {"driver": "opcua", "url": f"opc.tcp://127.0.0.1:{port}", "reconnect": {"max": "2s"}},
        }
        level = {"at": "hr:120", **WORD, "unit": "cm", "description": ODD, "range": [0, 100]}
        config["devices"]["oven"]["tags"] |= {"level": level}
        config["devices"]["oven"]["tags"]["sp"]["alarm"] = {"low": 10, "priority": "medium"}
        config["devices"] |= {
            "meter": {"link": "plc", "unit": 7, "tags": {"power": {"at": "hr:130", **WORD, "unit": "kW"}}},
            "hoist": {"link": "crane", "unit": 1, "tags": {"load": {"at": "hr:0", **WORD}}},
            "spare": {"link": "crane", "unit": 2, "enabled": False, "tags": {"load": {"at": "hr:0", **WORD}}},
            "press": {"link": "press", "tags": {"state": {"at": "i=2259", "type": "int"}}},
        }
        config["devices"]["hoist"]["tags"]["twice"] = {"expr": "load * 2"}
        config["devices"]["hoist"]["tags"]["hourly"] = {"expr": "mean(load * 3)", "every": "1h"}
        points = {
            "oven/level": {"at": "hr:0", **WORD, "scale": 0.1},
            "oven/sp": {"at": "hr:1", **WORD, "write": True},
            "oven/r*": {"at": "hr:10", **WORD, "stride": 2},
        }
        config["expose"] = [
            {"link": "scada", "unit": 1, "points": points},
            {"link": "mes", "points": {"oven/sp": {}}},
        ]
        config["uplinks"] = {
            "cloud": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{broker.port}"},
            "cloud2": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{dead_port()}"},
        }
        config["publish"] = [
            {"match": "oven/sp", "uplink": "cloud", "topic": "plant/{tag}"},
            {"match": "oven/level", "uplink": "cloud", "topic": "plant/{tag}"},
            {"match": "oven/sp", "uplink": "cloud2", "topic": "other/{tag}"},
        ]

    with mosquitto(folder / "broker", f"acl_file {folder / 'acl'}") as broker:
        site = start_site(folder, plant, change)
        try:
            site.gateway.await_good("oven/*")
            yield site
        finally:
            site.kill()
            site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


def check_accessibility(page):
    require("axe-core")
    page.emulate_media(reduced_motion="reduce")
    page.wait_for_selector("#clock:has-text(':')")
    page.wait_for_selector("[aria-busy], :root[aria-disabled]", state="detached")
    audit(page)


def await_cause(console, tag, cause):
    client = console.client("vera")

    def diagnosis():
        result = client("GET", f"diagnosis/{tag}").json
        return result["cause"] == cause and result

    return until(diagnosis, f"the cause {cause} of {tag}")


def test_causes_and_the_last_good_value(console, plant):
    assert "refused" in until(
        lambda: await_cause(console, "hoist/load", "no_connection")["error"], "an error"
    )
    for calculated in ("hoist/twice", "hoist/hourly"):
        assert list(await_cause(console, calculated, "input")["inputs"]) == ["hoist/load"]
    assert await_cause(console, "spare/load", "disabled")["error"] == ""
    await_cause(console, "oven/level", None)
    plant.setpoints[1, 120] = 500
    assert await_cause(console, "oven/level", "out_of_range")["last_good"]["value"] == 42
    otto = console.client("otto")
    until(lambda: b"<strong>42 cm</strong>" in otto.page("/tags/oven/level").body, "the last good value")
    plant.setpoints[1, 120] = 42
    assert otto("PUT", "interventions/hoist/load", {"do": "block", "why": "repair"}).code == 200
    await_cause(console, "hoist/load", "overridden")


def test_calculated_tags_are_listed_under_the_heading_of_their_device(console):
    assert console.client("vera").page("/tags").body.count(b'tags?device=hoist"') == 1


def test_an_administrator_trusts_a_rejected_client_certificate(console, open_page):
    erik = console.client("erik")

    def listed():
        items = erik("GET", "certificates").json["certificates"]
        return {(item["link"], item["use"]): item["sha256"] for item in items}

    until(lambda: ("mes", "rejected") in listed(), "a rejected certificate")
    der = (console.gateway.state / "opcua/press/own/certificate.der").read_bytes()
    sha256 = hashlib.sha256(der).hexdigest()
    assert erik("GET", f"certificates/press/{sha256}").body == der
    assert "Trust …" not in erik.page("/system/certificates").body.decode()
    assert console.gateway.points()["press/state"]["quality"] != "good"

    page = open_page("anna", "servers/mes")
    page.click("text=Review certificates")
    page.wait_for_selector("#rejected")
    check_accessibility(page)
    page.click("#rejected >> text=Trust …")
    assert sha256.upper() in page.inner_text("#trust").replace(" ", "")
    check_accessibility(page)
    page.click("#trust .main")
    page.wait_for_selector("#trusted td:text-is('server mes')")
    console.gateway.await_good("press/*")
    [record] = erik("GET", "audit?find=trust-certificate").json["deeds"]
    assert (record["by"].split()[0], record["about"]) == ("anna", f"mes: SHA-256 {sha256[:32]}…")

    anna, pinned = console.client("anna"), listed()["press", "trusted"]
    for link, digest, trusted, code in [
        ("press", pinned, False, 409),
        ("press", sha256, True, 404),  # its own certificate
        ("plc", sha256, True, 404),
    ]:
        assert (
            anna("POST", "certificates/trust", {"link": link, "sha256": digest, "trusted": trusted}).code
            == code
        )


def test_rejected_messages_are_resent_or_discarded_on_the_uplink_page(console, open_page):
    erik = console.client("erik")

    def topics():
        return {topic["topic"] for topic in erik("GET", "uplinks/refused").json["topics"]}

    until(lambda: topics() == {"plant/sp", "plant/level"}, "rejected messages")
    for topic in None, []:
        assert (
            erik("PUT", "uplinks/refused", {"do": "discard", "uplink": "cloud", "topic": topic}).code == 400
        )
    assert b"Discard" not in console.client("otto").page("/uplinks/cloud").body
    until(lambda: re.search(rb'id="backlog">[1-9]', erik.page("/uplinks/cloud2").body), "a backlog")
    assert erik.page("/uplinks/other").code == 404

    page = open_page("erik")
    page.click(".outputs a:has(b:text-is('cloud'))")
    page.wait_for_selector("#rejected :text('not authorized')")
    assert page.locator("#accounts tbody tr").count() == 2
    check_accessibility(page)
    page.click("tr:has-text('plant/sp') >> text=Resend …")
    page.fill("#resend-topic [name=to]", "allowed")
    check_accessibility(page)
    with page.expect_navigation():
        page.click("#resend-topic .main")
    page.click("tr:has-text('plant/level') >> text=Discard …")
    page.fill("#discard-topic [name=why]", "obsolete")
    page.click("#discard-topic .main")
    page.wait_for_selector("#accounts :text('an operator discarded the data')")
    done = [line for line in console.gateway.audit("uplinks") if line["outcome"] == "done"]
    assert [(line["by"], line["did"], line["topics"], line.get("to")) for line in done] == [
        ("erik", "resend", ["plant/sp"], "allowed"),
        ("erik", "discard", ["plant/level"], None),
    ]
    assert erik("GET", "audit?find=obsolete").json["deeds"][0]["about"] == "cloud plant/level"


def test_the_server_page_has_the_clients_and_the_addresses_that_they_read(console, open_page):
    vera = console.client("vera")
    text = vera("GET", "servers/scada/addresses.csv").body.decode()
    assert text[0] == "\ufeff"  # otherwise Excel reads it in the local code page
    rows = list(csv.DictReader(io.StringIO(text[1:])))
    assert [(row["scada address"], row["tag"], row["scada scale"], row["access"]) for row in rows[:4]] == [
        ("hr:0", "oven/level", "0.1", "read"),
        ("hr:1", "oven/sp", "", "read, write"),
        ("hr:10", "oven/r2", "", "read"),
        ("hr:12", "oven/r3", "", "read"),
    ]
    assert rows[0]["description"] == f"'{ODD}"
    with zipfile.ZipFile(io.BytesIO(vera("GET", "servers/scada/addresses.xlsx").body)) as book:
        assert b"=1+1" in book.read("xl/sharedStrings.xml")
    table = vera("GET", "servers/scada/addresses?find=OVEN/R&offset=5").json
    assert (table["total"], [row[1] for row in table["rows"]]) == (6, ["hr:20"])
    assert "raw * 0.1" in vera("GET", "servers/scada/addresses").json["rows"][0]
    assert vera.page("/servers/plc").code == 404
    assert b"Clients" not in vera.page("/servers/scada").body

    console.gateway.await_good("oven/*")
    address = "127.0.0.1", console.gateway.server_port("scada")
    with socket.create_connection(address, scaled_timeout(30)) as client:
        client.sendall(bytes.fromhex("0001 0000 0006 01 03 0000 0001"))
        assert int.from_bytes(client.recv(100)[-2:]) == 420
    page = open_page("erik", "connections")
    page.click("a:text-is('scada')")
    page.wait_for_selector("#clients :text('127.0.0.1')")
    page.wait_for_load_state()
    assert ODD in page.inner_text("#addresses")
    check_accessibility(page)


def test_an_unacknowledged_medium_alarm_is_coloured(open_page):
    page = open_page("otto", "alarms")
    page.wait_for_selector(".alarm.medium.waits")
    colour = "getComputedStyle(document.querySelector('.alarm.medium.waits')).backgroundColor"
    assert page.evaluate(colour) == "rgb(253, 241, 220)"


# Last, because it changes the configuration.
def test_the_tag_page_leads_to_a_wrong_unit_id_and_the_audit_names_the_fix(console, plant, open_page):
    await_cause(console, "meter/power", "no_response")
    page = open_page("erik", "tags/meter/power", viewport={"width": 1366, "height": 768})
    text = page.inner_text("[data-cause=no_response]")
    for fact in ("Why is this bad?", "hr:130", f"127.0.0.1:{plant.port}", "none since", "exception"):
        assert fact in text
    assert "set to unit ID 7. Other devices on this link respond" in text
    page.wait_for_selector("#now .age:text-is('failed')")
    assert page.locator("nav >> text=Translation").count() == 0
    assert page.get_attribute("main a:text-is('Translation')", "href").endswith("translation?tag=meter/power")
    check_accessibility(page)
    page.click("text=Edit device …")
    plant.counts[2] = 0
    save(page, {"unit": "2"})
    page.click("#draft-review")
    page.click("#review-dialog button.main:enabled")
    page.wait_for_selector("#now.good")
    page.wait_for_selector("[data-cause]", state="detached")

    page.close()
    page = open_page("erik", "system/audit", viewport={"width": 1366, "height": 768})
    row = page.locator("tr:has-text('gateway.yaml: changed device meter')")
    assert row.bounding_box()["height"] < 45  # a single line
