"""The forms and the pages Devices and Connections, in a browser with a real gateway."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.console.console_process import start_site
from tests.console.form_rig import (
    FORM,
    apply_draft,
    choose_device,
    control,
    drafted,
    error_at,
    fill,
    open_form,
    run_test,
    save,
)
from tests.console.page_rig import FIND, SCRIPT
from tests.support.peers import free_port, require
from tests.system.process import no_tracebacks
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]
ODD = "<img src=x onerror=alert(1)> \"a\": 'b' # Süd 温度"
UNUSUAL = {
    "at": "hr:3",
    "type": "int16",
    "scale": {"raw": [0, 100], "eu": [0.5, 1e21]},
    "attributes": {"line": "7, 8"},
    "description": ODD,
    "alarm": {"high": {"limit": 1e30, "text": "hot"}, "low": -5},
    "write": {},
}
OPEN_ALL = """async () => {
  for (let closed; (closed = [...document.querySelectorAll("#entry-form details:not([open])")]).length;) {
    const toggled = (node) => new Promise((done) => {
      node.addEventListener("toggle", done);
      node.open = true;
    });
    await Promise.all(closed.map(toggled));
  }
}"""

READ_BACK = """async (entries) => {
  const load = (name) => import(new URL(`${document.body.dataset.static}${name}.js`, location.href));
  const [{ Part }, { loadForms, variantOf }] = await Promise.all([load("entry-part"), load("entry-schema")]);
  const forms = await loadForms();
  return entries.map(([path, driver, value]) => {
    let { variants } = forms.sections[path[0]].values ?? forms.sections[path[0]].items;
    if (path.length > 2) {
      const { fields } = forms.groups[variantOf(forms, variants, {}, driver).group];
      ({ variants } = fields.find(({ key }) => key === "tags").shape.values);
    }
    const choices = [variantOf(forms, variants, value, driver)];
    const part = new Part({ forms, secrets: new Map() }, { entry: { path, value, exists: true }, choices });
    for (const details of part.node.querySelectorAll("details")) details.ontoggle();
    return part.value();
  });
}"""


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def change(config):
        config["devices"]["oven"]["tags"]["odd"] = UNUSUAL
        config["templates"] = {"pump": {"tags": {"speed": {"at": "hr:1", "type": "uint16", "unit": "rpm"}}}}
        config["devices"]["p1"] = {"link": "plc", "unit": 1, "use": "pump"}
        config["devices"]["box"] = {"link": "plc", "unit": 1, "use": "alfen-eve-full", "enabled": False}
        many = {f"t{number}": {"at": f"hr:{number % 8}", "type": "uint16"} for number in range(250)}
        config["devices"]["big"] = {"link": "plc", "unit": 1, "tags": many}

    site = start_site(tmp_path_factory.mktemp("site"), plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


@pytest.fixture
def erik(console):
    client = console.client("erik")
    yield client
    client("DELETE", "config/draft")


def test_a_set_point_of_a_map_is_switched_on_with_its_limits(open_page, erik):
    page, path = open_page("erik", "devices/box"), ["devices", "box", "tags", "set-current"]
    open_form(page, path=path)
    assert not control(page, "write").is_checked()
    save(page)
    assert erik("GET", "config/changes").json["files"] == []
    open_form(page, path=path)
    control(page, "write").check()
    assert "32" in control(page, "write.max").get_attribute("placeholder")
    save(page, {"write.max": "16"})
    assert drafted(erik, *path)["write"]["max"] == 16


def test_saving_an_untouched_form_changes_nothing(open_page, erik):
    page = open_page("erik", "connections")
    tags = ["devices", "oven", "tags"]
    for path in (
        ["links", "plc"],
        tags[:2],
        [*tags, "odd"],
        [*tags, "sp"],
        [*tags, "odd", "alarm"],
        ["scan", "normal"],
    ):
        open_form(page, path=path)
        page.evaluate(OPEN_ALL)
        save(page)
        assert erik("GET", "config/changes").json["files"] == [], path


@pytest.mark.parametrize(
    ("where", "review", "answer", "uids"),
    [
        ("devices", "#draft-review", "addresses", ["t0", "t1"]),
        ("configuration", "#review", "names", ["t1", "t0"]),
    ],
)
def test_the_review_asks_once_about_exchanged_addresses(open_page, erik, where, review, answer, uids):
    paths = [["devices", "big", "tags", name] for name in ("t0", "t1")]
    operations = [
        {"op": "set", "path": [*path, "at"], "value": f"hr:{1 - n}"} for n, path in enumerate(paths)
    ]
    erik("POST", "config/edits", {"operations": operations, "effect": False})
    page = open_page("erik", where)
    page.click(review)
    page.click(f"#review-dialog button:text('I changed the {answer}')")
    page.wait_for_selector("#review-dialog:has-text('uid: t0') button.main:enabled")
    assert "Did you change" not in page.inner_text("#review-dialog")
    assert [drafted(erik, *path)["uid"] for path in paths] == uids


def shipped_entries():
    """Yield the path, driver and value of the links, uplinks, rules, devices and tags of the examples."""
    for file in sorted((ROOT / "configs").rglob("*.yaml")):
        site = json.loads(json.dumps(yaml.safe_load(file.read_text()), default=str))
        if not isinstance(site, dict) or "version" not in site:
            continue
        for section in ("links", "uplinks"):
            yield from (([section, name], "", value) for name, value in (site.get(section) or {}).items())
        yield from ((["publish", 0], "", rule) for rule in site.get("publish") or ())
        for name, device in (site.get("devices") or {}).items():
            if driver := site.get("links", {}).get(device.get("link"), {}).get("driver"):
                tags = device.pop("tags", None) or {}
                yield ["devices", name], driver, device
                yield from ((["devices", name, "tags", tag], driver, tags[tag]) for tag in tags if tags[tag])


def test_the_controls_return_the_values_of_every_shipped_configuration(open_page):
    entries = list(shipped_entries())
    assert len(entries) > 40
    values = open_page("erik", "connections").evaluate(READ_BACK, entries)
    for (path, _, written), value in zip(entries, values, strict=True):
        assert (value, list(value)) == (written, list(written)), path


@pytest.mark.parametrize(
    "only",
    [
        pytest.param({"modbus", "bacnet", "mqtt", "memory"}, id="each kind of link"),
        pytest.param(None, id="all", marks=pytest.mark.long),
    ],
)
def test_a_device_of_every_protocol_is_added_with_its_link(open_page, erik, only):
    forms = {
        "modbus": {"link.transport": "rtu", "link.port": "/dev/gateway-test", "link.serial": "9600-8N1"},
        "iec104": {"link.host": "127.0.0.1:2"},
        "dnp3": {"link.host": "127.0.0.1:3", "remote": "10"},
        "opcua": {"link.url": "opc.tcp://127.0.0.1:1", "link.security": "none"},
        "can": {"link.interface": "virtual", "link.channel": "test"},
        "s7": {"link.host": "127.0.0.1:4"},
        "iec61850": {"link.host": "127.0.0.1:18"},
        "logix": {"link.host": "127.0.0.1:14"},
        "slmp": {"link.host": "127.0.0.1:19", "link.series": "iq-f"},
        "bacnet": {"link.listen": "127.0.0.1:0", "instance": "1001", "address": "127.0.0.1:9"},
        "mqtt": {"link.url": "mqtt://127.0.0.1:6", "topic": "sensors/a"},
        "http": {"link.url": "http://127.0.0.1:8/status.json"},
        "snmp": {"link.host": "127.0.0.1:11"},
        "mbus": {"link.host": "127.0.0.1:21", "number": "01234567"},
        "text": {"link.host": "127.0.0.1:12", "request": r"SI\r\n"},
        "memory": {},
        "python": {"link.plugin": "climate"},
        "rtos": {"link.host": "127.0.0.1:5"},
        "sparkplug": {"link.url": "mqtt://127.0.0.1:7", "group": "north", "node": "edge"},
    }
    page = open_page("erik", "you")
    for driver, values in forms.items():
        if only and driver not in only:
            continue
        open_form(page, kind="device")
        save(page, {"name": f"a-{driver}", "driver": driver, **values})
        assert drafted(erik, "devices", f"a-{driver}")["link"] == f"a-{driver}"
        assert drafted(erik, "links", f"a-{driver}")["driver"] == driver
    assert drafted(erik, "links", "a-mqtt")["command_expiry"] == "10s"
    open_form(page, kind="device")
    save(page, {"name": "second", "link": "a-modbus", "unit": "2"})
    assert drafted(erik, "devices", "second") == {"link": "a-modbus", "unit": 2}
    assert drafted(erik, "links", "second") is None
    page = open_page("erik", "devices/a-memory")
    page.click("button:has-text('Add tag')")
    page.wait_for_selector(f"{FORM} form")
    save(page, {"name": "limit", "type": "float", "write": True})
    assert drafted(erik, "devices", "a-memory", "tags", "limit")["type"] == "float"
    assert drafted(erik, "devices", "a-memory", "tags", "limit", "write") == {"queue": "every"}


@pytest.mark.long  # the second tier adds a Modbus device with its serial line
def test_an_iec_101_station_is_added_with_its_serial_line(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, kind="device")
    link = {"protocol": "iec101", "transport": "serial", "port": "/dev/gateway-101", "serial": "9600-8E1"}
    fill(page, {"name": "bay", "driver": "iec104", **{f"link.{key}": value for key, value in link.items()}})
    save(page)
    assert drafted(erik, "links", "bay") == {"driver": "iec104", **link}


def test_the_form_of_a_text_device_keeps_a_space_as_the_separator(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, kind="device")
    values = {"link.host": "127.0.0.1:12", "columns": "weight, unit", "separator": " "}
    fill(page, {"name": "scale", "driver": "text", **values})
    save(page)
    device = drafted(erik, "devices", "scale")
    assert (device["columns"], device["separator"]) == (["weight", "unit"], " ")


def test_an_error_is_shown_at_its_field_and_the_input_is_kept(open_page, erik):
    page = open_page("erik", "devices?add=device")
    choose_device(page)
    page.click(f"{FORM} button.main")
    assert error_at(page, "name") == "Enter a name."
    fill(page, {"name": "oven", "link.host": "127.0.0.1:1"})
    page.click(f"{FORM} button.main")
    assert "already exists" in error_at(page, "name")
    fill(page, {"name": "a b"})
    page.click(f"{FORM} button.main")
    assert "'a b'" in error_at(page, "name")
    fill(page, {"name": "Kühler", "link.timeout": "soon", "link.host": "127.0.0.1:99999"})
    page.click(f"{FORM} summary:has-text('Timing and retries')")
    page.click(f"{FORM} button.main")
    assert "'soon'" in error_at(page, "link.timeout")  # its group has opened again
    assert "99999" in error_at(page, "link.host")
    assert control(page, "link.timeout").input_value() == "soon"
    assert erik("GET", "config/draft").code == 404

    fill(page, {"link.timeout": "2s", "link.host": f"127.0.0.1:{(port := free_port())}"})
    outcome, text = run_test(page)
    assert outcome == "failed"
    assert "refused" in text
    fill(page, {"unit": "7"})
    assert not page.inner_text("#test-result")  # it was for other settings
    save(page)
    page.wait_for_url("**/browse")
    assert drafted(erik, "links", "Kühler") == {
        "driver": "modbus",
        "host": f"127.0.0.1:{port}",
        "timeout": "2s",
    }
    assert drafted(erik, "devices", "Kühler") == {"link": "Kühler", "unit": 7}

    page.goto("devices")
    page.click("[aria-label='Edit Kühler']")
    page.click(f"{FORM} button:has-text('Remove …')")
    page.click("#question button.main")
    page.wait_for_selector("[aria-label='Edit Kühler']", state="detached")
    assert erik("GET", "config/changes").json["total"] == 0  # its link is gone too


def test_the_proposed_rule_fits_the_kind_of_uplink(open_page, erik):
    page = open_page("erik", "connections?add=uplink")
    page.wait_for_selector(f"{FORM} form")
    fill(page, {"name": "stream", "kind": "mqtt"})
    assert control(page, "publish.topic").input_value() == "{gateway}/{device}/{tag}"
    fill(page, {"kind": "postgres"})
    assert not control(page, "publish.topic").count()
    address = f"127.0.0.1:{free_port()}"
    fill(page, {"kind": "mqtt"})
    fill(page, {"kind": "kafka", "brokers": address})
    save(page)
    assert drafted(erik, "uplinks", "stream") == {"kind": "kafka", "brokers": [address]}
    assert drafted(erik, "publish") == [{"uplink": "stream", "topic": "{gateway}.values"}]
    page.click("[aria-label='Edit uplink stream']")
    outcome, text = run_test(page)
    assert (outcome, address in text) == ("failed", True), text


@pytest.mark.parametrize("every", [3, pytest.param(1, marks=pytest.mark.long)])
def test_a_new_uplink_starts_as_mqtt_and_follows_the_scheme_of_its_url(open_page, every):
    page = open_page("erik", "connections?add=uplink")
    kind, url = control(page, "kind"), control(page, "url")
    assert kind.input_value() == "mqtt"
    for selected, scheme, expected in (
        ("mqtt", "https", "http"),
        ("http", "wss", "mqtt"),
        ("influx", "http", "influx"),
        ("sparkplug", "mqtts", "sparkplug"),
        ("mqtt", "ftp", "mqtt"),
        ("mqtt", "mariadb", "mysql"),
        ("mqtt", "postgresql", "postgres"),
    )[::every]:
        fill(page, {"kind": selected, "url": ""})
        page.keyboard.type(f"{scheme}://127.0.0.1")  # the field must keep the focus and the cursor
        assert (kind.input_value(), url.input_value()) == (expected, f"{scheme}://127.0.0.1")
    assert not control(page, "publish.topic").count()


def test_a_password_becomes_a_secret_and_rules_follow_their_uplink(open_page, erik, console):
    page = open_page("erik", "connections?add=uplink")
    page.wait_for_selector(f"{FORM} form")
    url = f"mqtts://127.0.0.1:{free_port()}"
    fill(
        page,
        {"name": "cloud", "kind": "sparkplug", "url": url, "username": "gw", "password_file": "hunter: 2"},
    )
    assert not control(page, "publish.topic").count()
    save(page, {"kind": "mqtt"})  # what was typed stays
    uplink = drafted(erik, "uplinks", "cloud")
    assert uplink.pop("password_file").startswith("credential:uplinks-cloud-password-")
    assert uplink == {"kind": "mqtt", "url": url, "username": "gw"}
    draft = erik("GET", "config/draft")
    assert len(draft.json["secrets"]) == 1
    assert b"hunter" not in draft.body
    page.wait_for_selector("#draft-bar:has-text('2 changes')")

    page.click("[aria-label='Edit uplink cloud']")
    assert control(page, "password_file").input_value() == ""
    save(page, {"name": "sky"})
    assert erik("GET", "config/draft").json["secrets"] == draft.json["secrets"]
    assert drafted(erik, "publish") == [{"uplink": "sky", "topic": "{gateway}/{device}/{tag}"}]
    assert "/" in page.inner_text("[data-kind=publish] tbody th"), "a rule is named by its topic"
    page.click("[data-kind=publish] td button")
    save(page, {"match": "oven/sp, p1/*"})
    assert drafted(erik, "publish", 0, "match") == ["oven/sp", "p1/*"]

    page.click("[aria-label='Edit uplink sky']")
    page.click(f"{FORM} button:has-text('Remove …')")
    page.click("#question button.main")
    page.wait_for_selector("[data-kind=publish]", state="detached")
    assert not drafted(erik, "uplinks")
    assert "hunter" not in console.log


def test_servers_documents_history_and_calculated_devices(open_page, erik, tmp_path):
    page = open_page("erik", "connections")
    forms = {
        "server": {"name": "scada", "driver": "opcua", "listen": "127.0.0.1:4841"},
        "source": {"name": "lab", "driver": "hl7", "listen": "127.0.0.1:2575"},
        "destination": {"name": "archive", "driver": "folder", "path": str(tmp_path)},
        "history": {"keep": "7d"},
        "scan": {"name": "lazy", "value": "1m"},
        "recipient": {"name": "chat", "webhook": "http://127.0.0.1:1/hook"},
    }
    open_form(page, kind="recipient")
    fill(page, {"name": "shift", "mail": "anna@plant.example"})
    page.click(f"{FORM} button.main")
    assert error_at(page, "mail-server.server") == "This is required."
    page.click(f"{FORM} button:text-is('Cancel')")
    page.click("#question button:text-is('Keep editing')")
    assert control(page, "name").input_value() == "shift"
    page.click(f"{FORM} button:text-is('Cancel')")
    page.click("#question button:text-is('Close')")
    for kind, values in forms.items():
        page.click(f"""[data-form='{{"kind": "{kind}"}}']""")
        page.wait_for_selector(f"{FORM} form")
        save(page, values)
        page.wait_for_selector(f"[data-kind={kind}] .badge")
    assert page.locator("[data-kind=link] tbody tr").count() == 1
    assert drafted(erik, "expose") == [{"link": "scada", "points": {"*/*": {}}}]
    assert drafted(erik, "documents", "routes") == [{"to": "archive"}]
    assert drafted(erik, "journal", "history") == {"keep": "7d"}
    assert drafted(erik, "notify", "server") is None
    page.click("[aria-label='Edit recipient chat']")
    save(page, {"priority": "low"})
    assert "127.0.0.1:1/hook" not in page.content()

    page.goto("devices?add=device")
    choose_device(page)
    save(page, {"name": "sums", "driver": "calculated", "tag.name": "double", "tag.expr": "oven/sp * 2"})
    page.wait_for_selector("#device-tags td:has-text('oven/sp * 2')")


def test_a_source_on_the_network_must_say_who_may_connect(open_page, erik):
    page = open_page("erik", "connections")
    open_form(page, kind="source")
    fill(page, {"name": "lab", "driver": "hl7", "listen": "0.0.0.0:2575"})
    page.click(f"{FORM} button.main")
    assert "accepts documents from any client. Enter the addresses" in error_at(page, "allow")
    save(page, {"allow": "any"})
    assert drafted(erik, "documents", "sources", "lab", "allow") == "any"


def test_tags_are_paged_added_edited_in_bulk_and_applied(open_page, erik):
    page = open_page("erik", "devices/big")
    assert page.locator("#device-tags tbody tr").count() == 100
    page.click("a:text-is('Next')")
    page.click("a:text-is('Next')")
    page.wait_for_selector(".pages:has-text('201 to 250 of 250')")
    page.click("button:has-text('Add tag')")
    page.wait_for_selector(f"{FORM} form")
    save(
        page,
        {
            "name": "new",
            "at": "40002",
            "type": "uint16",
            "description": ODD,
            "scale.as": "raw, eu",
            "scale.raw.0": "0",
            "scale.raw.1": "10",
            "scale.eu.0": "0",
            "scale.eu.1": "2.5",
        },
    )
    expected = {"at": 40002, "type": "uint16", "description": ODD, "scale": {"raw": [0, 10], "eu": [0, 2.5]}}
    assert drafted(erik, "devices", "big", "tags", "new") == expected
    assert ODD in page.inner_text("#device-tags tr:has([value=new])")

    for name in ("t248", "t249"):
        page.check(f"[name=selected][value={name}]")
    page.click("[data-action=edit-selected]")
    save(page, {"unit": "bar"})
    page.wait_for_selector("tr:has([value=t249]) .badge")
    assert drafted(erik, "devices", "big", "tags", "t248") == {"at": "hr:0", "type": "uint16", "unit": "bar"}
    page.check("[name=selected][value=t200]")
    page.click("[data-action=remove-selected]")
    page.click("#question button.main")
    page.wait_for_selector("[value=t200]", state="detached")
    apply_draft(page)
    page.wait_for_selector("tr.good[data-name='big/new']")


def test_an_edit_reports_its_effect_unless_the_caller_declines(erik):
    operation = {"op": "set", "path": ["links", "plc", "timeout"], "value": "7s"}
    request = {"operations": [operation], "dry_run": True}
    assert erik("POST", "config/edits", request).json["effect"]["restarts"] == ["link plc"]
    assert erik("POST", "config/edits", request | {"effect": False}).json["effect"] is None


def test_a_form_does_not_overwrite_a_change_from_another_tab(open_page, erik):
    page = open_page("erik", "connections")
    open_form(page, path=["links", "plc"])
    operation = {"op": "set", "path": ["links", "plc", "timeout"], "value": "4s"}
    assert erik("POST", "config/edits", {"operations": [operation]}).code == 200
    fill(page, {"timeout": "5s"})
    page.click(f"{FORM} button.main")
    page.wait_for_selector(f"{FORM} .notice.bad:has-text('has changed since it was opened')")
    assert drafted(erik, "links", "plc", "timeout") == "4s"


def test_a_form_says_which_secrets_go_into_the_yaml(open_page, erik):
    page = open_page("erik", "connections?add=recipient")
    assert "in plain text" in page.inner_text(f"{FORM} .field:has([name=webhook]) .plain-text")
    page.goto("devices?add=device")
    choose_device(page)
    fill(page, {"driver": "opcua", "link.url": "opc.tcp://127.0.0.1:1"})
    assert not page.locator(f"{FORM} .plain-text:visible").count()
    fill(page, {"link.url": "opc.tcp://127.0.0.1:1/?token=x"})
    assert page.locator(f"{FORM} .plain-text:visible").count() == 1


def test_the_bar_reports_an_unwatched_rollback_and_the_review_a_conflict(open_page, erik, console):
    def describe(client, text):
        operation = {"op": "set", "path": ["devices", "big", "tags", "t1", "description"], "value": text}
        assert client("POST", "config/edits", {"operations": [operation]}).code == 200

    def apply_and(client, route, body):
        draft = client("GET", "config/draft").json
        assert client("POST", "config/apply", {key: draft[key] for key in ("files", "based_on")}).code < 300
        until(lambda: client("POST", route, body).code < 300, route)
        until(lambda: not client("GET", "config").json["change"], "the end of the change")

    describe(erik, "mine")
    apply_and(erik, "config/rollback", None)
    page = open_page("erik", "devices")
    page.wait_for_selector("#draft-bar:has-text('1 change not applied yet'):has-text('was rolled back')")

    colleague = console.client("anna")
    describe(colleague, "theirs")
    apply_and(colleague, "config/confirm", {"anyway": True})
    page.click("#draft-review")
    page.wait_for_selector("#review-dialog .notice.bad:has-text('same part of gateway.yaml')")
    assert not page.locator("#review-dialog :is(button.main, .diff)").count()
    page.click("#review-dialog a")
    page.wait_for_url("**/configuration?file=*")


def test_a_tag_of_a_template_is_overridden_for_one_device(open_page, erik):
    page = open_page("erik", "devices/p1")
    page.click("[aria-label='Edit speed']")
    assert "configuration?file=" in page.get_attribute(f"{FORM} .notice a", "href")
    assert control(page, "unit").get_attribute("placeholder") == "rpm"
    page.click(f"{FORM} button:text-is('Cancel')")
    open_form(page, path=["devices", "p1", "tags", "speed", "alarm"])
    save(page, {"high": "3000"})
    assert drafted(erik, "devices", "p1", "tags", "speed") == {"alarm": {"high": 3000}}
    assert "alarm" not in drafted(erik, "templates", "pump", "tags", "speed")


def test_forms_keep_the_settings_of_a_long_form(open_page, erik):
    high = {"limit": 90, "priority": "urgent"}
    own, shared = ["devices", "big", "tags", "t0"], ["templates", "pump", "tags", "speed"]
    settings = {"alarm": {"high": high}, "write": {"min": 1, "max": 9}}
    operations = [{"op": "set", "path": path, "value": settings, "merge": True} for path in (own, shared)]
    assert erik("POST", "config/edits", {"operations": operations}).code == 200
    page = open_page("erik", "devices/big")
    page.evaluate("import(new URL(`${document.body.dataset.static}entry-bulk.js`, location.href))"
                  ".then((bulk) => { bulk.editTags('big', ['t0']); })")  # fmt: skip
    page.wait_for_selector(f"{FORM} form")
    page.evaluate(OPEN_ALL)
    save(page, {"write": True, "alarm": True, "alarm.high": "80"})
    assert drafted(erik, *own, "alarm", "high") == {**high, "limit": 80}
    assert drafted(erik, *own, "write") == settings["write"]

    open_form(page, path=[*own, "alarm"])
    fill(page, {"high.as": "value"})
    assert "Limit, Priority" in page.inner_text(f"{FORM} .replaced")
    page = open_page("erik", "devices/p1")
    open_form(page, path=["devices", "p1", "tags", "speed"])
    page.evaluate(OPEN_ALL)
    assert control(page, "alarm.high.limit").get_attribute("placeholder") == "90"
    save(page)
    assert drafted(erik, "devices", "p1", "tags", "speed") is None


def test_a_member_of_an_array_is_edited_alone_and_links_to_the_editor(open_page, erik):
    array = {"at": "hr:0", "type": "uint16", "repeat": {"count": 2, "stride": 1}}
    operation = {"op": "add", "path": ["devices", "oven", "tags", "cell{n}"], "value": array}
    assert erik("POST", "config/edits", {"operations": [operation]}).code == 200
    page = open_page("erik", "devices/oven")
    open_form(page, path=["devices", "oven", "tags", "cell1"])
    save(page, {"unit": "V"})
    assert drafted(erik, "devices", "oven", "tags", "cell1") == {"unit": "V"}
    page.click("tr:has-text('cell1') button:has-text('Edit array')")
    save(page, {"at": "hr:4"})
    page.wait_for_selector("tr:has-text('cell2') td:text-is('hr:5')")
    open_form(page, path=["devices", "oven", "tags", "cell1"])
    assert "member of the array" in page.inner_text(f"{FORM} .notice")
    page.click(f"{FORM} .notice a")
    page.wait_for_url("**/configuration?file=*")


def test_an_operator_sees_devices_but_no_forms(open_page, console):
    page = open_page("otto", "devices?add=device")
    page.click("a:text-is('oven')")
    page.wait_for_selector("tr.good[data-name='oven/sp']")
    assert not page.locator("[data-form], [data-action], [name=selected], [data-page='/connections']").count()
    assert page.goto("connections").status == 403
    assert page.goto("devices/nothing").status == 404
    for route in ("config/forms", "config/collections"):
        assert console.client("otto")("GET", route).code == 403


@pytest.mark.parametrize("every", [6, pytest.param(1, marks=pytest.mark.long)])
def test_every_form_renders_on_a_phone_and_is_accessible(open_page, erik, every):
    """One in `every` drivers or kinds is chosen in each form."""
    require("axe-core")
    page = open_page("erik", None, bypass_csp=True, viewport={"width": 390, "height": 800})
    page.context.add_init_script(path=SCRIPT)
    for path in ("devices", "devices/oven", "connections"):
        page.goto(path)
        assert page.evaluate(FIND, None) == []
        assert page.evaluate("document.documentElement.scrollWidth") == 390
    kinds = ("device", "link", "server", "uplink", "recipient", "source", "destination")
    for request in (*({"kind": kind} for kind in kinds), {"path": ["devices", "oven", "tags", "odd"]}):
        open_form(page, **request)
        menu = page.locator(f"{FORM} select:is([name=driver], [name=kind])")
        for index in reversed(range(0, menu.locator("option").count() or 1, every)):
            if menu.count():
                menu.select_option(index=index)
            page.evaluate(OPEN_ALL)
            assert not page.locator(f"{FORM} :is([placeholder=null], [placeholder=undefined])").count()
            is_narrow = page.locator(FORM).evaluate("(node) => node.scrollWidth <= node.clientWidth")
            assert is_narrow, (json.dumps(request), index)
        if request.get("kind") in {"device", "uplink", None}:
            assert page.evaluate(FIND, None) == []
        page.locator(FORM).evaluate("(node) => node.closest('dialog').close()")
