"""A line of meters in a browser: whether their map fits, their scan rate, and edits of all at once."""

from __future__ import annotations

import struct

import pytest

from gateway.features.demo.ports import free_port
from tests.console.console_process import start_site
from tests.console.form_rig import (
    COUNT_SCREENS,
    ERRORS,
    FORM,
    apply_draft,
    choose_device,
    drafted,
    error_at,
    fill,
    open_form,
    run_test,
    save,
)
from tests.console.page_rig import audit
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.system.plant import CountingUnits
from tests.system.process import no_tracebacks
from tests.system.waiting import Background

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.timeout(240), pytest.mark.long]
METERS = [f"meter-{number:02}" for number in range(1, 21)]


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    background = Background()
    plant = CountingUnits(background, units=30)
    plant.start()

    def change(config):
        config["scan"]["normal"] = "1s"
        config["templates"] = {"meter": {"tags": {"power": {"at": "hr:1", "type": "uint16", "unit": "W"}}}}
        for unit, name in enumerate(METERS, 11):
            config["devices"][name] = {"link": "plc", "unit": unit, "use": "meter"}
        config["devices"]["meter-01"] |= {"description": "Bakery", "defaults": {"decimals": 1}}
        config["uplinks"] = {"cloud": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{free_port()}"}}
        config["publish"] = [{"uplink": "cloud", "match": "meter-20/*", "topic": "hall/{device}"}]

    site = start_site(tmp_path_factory.mktemp("site"), plant, change)
    site.gateway.await_good()
    yield site
    site.kill()
    site.gateway.kill()
    background.close()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


@pytest.fixture
def erik(console):
    client = console.client("erik")
    yield client
    client("DELETE", "config/draft")


@pytest.fixture(params=["plain", pytest.param("with axe-core", marks=pytest.mark.long)])
def long_audit(request):
    """Audits a page only in a `long` repetition of the test. Other tests audit such pages and dialogs."""
    return (lambda _page: None) if request.param == "plain" else audit


@pytest.mark.long  # counts the screens of a job
def test_the_scan_rate_of_twenty_meters_in_three_screens(open_page, erik):
    page, screens = open_page("erik", "devices"), []
    page.expose_function("countScreen", lambda title: screens.append(title))  # noqa: PLW0108 - not a builtin
    page.add_init_script(COUNT_SCREENS)
    page.reload()
    page.check("[name=all]")
    page.uncheck("[aria-label='Select oven']")
    page.eval_on_selector("#devices", "list => { list.dataset.old = ''; }")
    page.dispatch_event("body", "refresh")
    page.wait_for_selector("#devices:not([data-old])")
    audit(page)
    page.click("[data-action=edit-devices-selected]")
    fill(page, {"defaults.scan": "2s"})
    audit(page)
    save(page)
    apply_draft(page)
    assert screens == ["Devices", "Edit 20 devices", "Review changes"]
    assert {drafted(erik, "devices", name, "defaults", "scan") for name in METERS} == {"2s"}
    assert drafted(erik, "devices", "meter-01", "defaults", "decimals") == 1
    assert drafted(erik, "devices", "oven", "defaults") is None


def test_devices_get_a_link_and_a_map_and_are_disabled_together(open_page, erik):
    value = {"host": "127.0.0.1:9", "unit": 2, "use": "meter"}
    erik("POST", "config/edits", {"operations": [{"op": "add", "path": ["devices", "own"], "value": value}]})
    page = open_page("erik", "devices")
    page.check("[aria-label='Select meter-02']")
    page.check("tr:has-text('127.0.0.1:9 unit ID 2') [aria-label='Select own']")
    page.click("[data-action=edit-devices-selected]")
    save(page, {"link": "plc", "use": "eastron-sdm120", "state": "disabled"})
    assert drafted(erik, "devices", "own") == {
        "link": "plc",
        "unit": 2,
        "use": "eastron-sdm120",
        "enabled": False,
    }
    assert drafted(erik, "devices", "meter-02", "enabled") is False


def test_a_wrong_map_is_noticed_by_test(open_page, long_audit):
    floats = [231.5] * 3 + [4.2] * 3 + [950.0] * 9 + [0.98] * 17 + [50.0] * 168
    inputs = list(struct.unpack(">400H", struct.pack(">200f", *floats)))
    with pymodbus_server(unit=1, bits=[[False], [False]], words=[{19000: [0, 2315] * 100}, inputs]) as port:
        page = open_page("erik", "devices?add=device")
        page.wait_for_selector("#device-catalogue input")
        long_audit(page)
        choose_device(page, "use:janitza-umg96rm-full")
        fill(page, {"name": "feed", "link.host": f"127.0.0.1:{port}", "link.timeout": "10s"})
        outcome, text = run_test(page)
        assert (outcome, "too small for a measurement" in text) == ("failed", True), text
        long_audit(page)
        fill(page, {"use": "eastron-sdm630"})
        outcome, text = run_test(page)
        assert (outcome, "231.5 V" in text) == ("passed", True), text
        assert "energy-import" in text
        long_audit(page)


def test_empty_registers_do_not_pass_because_of_a_temperature_offset(open_page):
    with pymodbus_server(unit=1, bits=[[False], [False]], words=[[0] * 1000, [0]]) as port:
        page = open_page("erik", "devices?add=device")
        choose_device(page, "use:deye-hybrid-1p-full")
        fill(page, {"name": "roof", "link.host": f"127.0.0.1:{port}", "link.timeout": "10s"})
        outcome, text = run_test(page)
        assert outcome == "incomplete", text


def test_the_review_shows_that_a_moved_device_has_the_unit_id_of_another(open_page, erik):
    value = {"host": "127.0.0.1:9", "unit": 11, "use": "meter"}
    erik("POST", "config/edits", {"operations": [{"op": "add", "path": ["devices", "own"], "value": value}]})
    page = open_page("erik", "devices")
    page.check("[aria-label='Select own']")
    page.click("[data-action=edit-devices-selected]")
    save(page, {"link": "plc"})
    page.click("#draft-review")
    assert "duplicate unit ID 11" in page.inner_text("#review-dialog .warnings")


def test_a_map_in_use_is_still_found_by_its_title(open_page, erik):
    value = {"host": "127.0.0.1:9", "unit": 1, "use": "deye-hybrid-3p"}
    erik("POST", "config/edits", {"operations": [{"op": "add", "path": ["devices", "own"], "value": value}]})
    page = open_page("erik", "devices?add=device")
    page.fill("#device-catalogue input", "SG04LP3")
    assert page.is_visible("[data-choice='use:deye-hybrid-3p-full']")


def test_a_rate_is_proposed_for_a_slow_line(open_page, erik, tmp_path, long_audit):
    page = open_page("erik", "devices?add=device")
    choose_device(page, "use:eastron-sdm630")
    line = {"link.transport": "rtu", "link.port": str(tmp_path / "tty"), "link.serial": "9600-8N1"}
    fill(page, {"name": "sdm-01", **line, "defaults.scan": "100ms"})
    page.click("#scan-advice button:text-is('Scan every 500ms')")
    page.wait_for_selector("#scan-advice:empty", state="attached")
    save(page, {"defaults.scan": ""})
    page.wait_for_url("**/devices/sdm-01")
    page.click("#device-actions summary")
    page.click("[data-action=duplicate]")
    page.fill("#copy-count", "19")
    page.wait_for_selector("#scan-advice :text('697 % busy')")
    long_audit(page)
    page.click("#scan-advice button")
    page.click("#copy-dialog button.main")
    page.wait_for_url("**/devices")
    assert drafted(erik, "devices", "sdm-20", "defaults") == {"scan": "30s"}
    assert drafted(erik, "devices", "sdm-01", "defaults") is None


def test_a_device_at_a_known_address_is_offered_its_link(open_page, erik, long_audit):
    value = {"host": "127.0.0.1:502", "unit": 1, "use": "meter", "enabled": False}
    erik("POST", "config/edits", {"operations": [{"op": "add", "path": ["devices", "own"], "value": value}]})
    for link, host in {"plc": drafted(erik, "links", "plc")["host"], "own": "127.0.0.1"}.items():
        page = open_page("erik", "devices?add=device")
        choose_device(page, "use:eastron-sdm120")
        fill(page, {"name": f"on-{link}", "link.host": host, "unit": "99"})
        long_audit(page)
        page.click("#link-offer button")
        save(page)
        assert drafted(erik, "devices", f"on-{link}", "link") == link
    assert drafted(erik, "devices", "own") == {"link": "own", "unit": 1, "use": "meter", "enabled": False}


def test_copies_get_their_own_descriptions(open_page, erik, long_audit):
    page = open_page("erik", "devices/meter-01")
    page.click("#device-actions summary")
    page.click("[data-action=duplicate]")
    page.fill("#copy-count", "2")
    page.fill("[name='device.unit']", "50")
    page.fill("#copy-descriptions", "Florist <b>")
    page.wait_for_selector("#copy-preview td:text-is('Florist <b>')")
    long_audit(page)
    page.click("#copy-dialog button.main")
    page.wait_for_url("**/devices")
    names = ("meter-01", "meter-21", "meter-22")
    assert [drafted(erik, "devices", name, "description") for name in names] == [
        "Bakery",
        "Florist <b>",
        None,
    ]


def test_a_form_of_a_template_with_a_map_changes_all_its_meters(open_page, erik, long_audit):
    operations = [{"op": "set", "path": ["templates", "meter"], "value": {"use": "eastron-sdm72-v2"}}]
    assert erik("POST", "config/edits", {"operations": operations}).code == 200
    page = open_page("erik", "templates?name=meter")
    page.click("tr:has(th:text-is('current-l2')) button:has-text('Alarm')")
    save(page, {"high": "63"})
    page.wait_for_selector("tr:has-text('current-l2') .badge:text-is('alarm')")
    long_audit(page)
    page.goto("devices/meter-07")
    page.wait_for_selector("tr:has-text('current-l2') .badge:text-is('alarm')")


def test_the_form_of_a_device_has_its_host(open_page, erik, long_audit):
    page, link = open_page("erik", "devices/meter-01"), drafted(erik, "links", "plc")
    assert f"{link['host']}, unit ID 11" in page.inner_text("#device-state")
    open_form(page, path=["devices", "meter-01"])
    long_audit(page)
    save(page, {"link.host": "127.0.0.1:9", "description": "Shop"})
    assert drafted(erik, "links", "plc") == {**link, "host": "127.0.0.1:9"}
    assert drafted(erik, "devices", "meter-01", "description") == "Shop"
    value = {"host": "127.0.0.1:7", "unit": 2, "use": "meter"}
    erik("POST", "config/edits", {"operations": [{"op": "add", "path": ["devices", "own"], "value": value}]})
    open_form(page, path=["devices", "own"])
    save(page, {"host": "127.0.0.1:8"})
    assert drafted(erik, "devices", "own", "host") == "127.0.0.1:8"


def test_a_viewer_sees_unit_ids_and_an_example_message(open_page, long_audit):
    page = open_page("vera", "devices?find=bakery")
    assert "unit ID 11" in page.inner_text("#devices tbody")
    page.goto("uplinks/cloud")
    topic, payload = page.locator("#example-message code").all_inner_texts()
    assert (topic, '"power"' in payload) == ("hall/meter-20", True)
    long_audit(page)


def test_errors_suggest_a_name_and_the_address_step(open_page):
    page = open_page("erik", "devices?add=device")
    choose_device(page)
    fill(page, {"name": "Pump 7", "link.host": "127.0.0.1:9"})
    page.click(f"{FORM} button.main")
    assert "'Pump-7'" in error_at(page, "name")
    assert page.evaluate(ERRORS) == error_at(page, "name")
    page.goto("connections?add=server")
    fill(page, {"name": "scada", "driver": "modbus", "listen": "127.0.0.1:9"})
    page.fill(f"{FORM} [name$='.0.key']", "meter-*/power")
    page.fill(f"{FORM} [name$='.0.at']", "40001")
    page.select_option(f"{FORM} [name$='.0.type']", "float32")
    page.click(f"{FORM} button.main")
    assert "address step" in page.wait_for_function(ERRORS).json_value()
