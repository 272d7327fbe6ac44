"""The list of device types, and a SunSpec inverter from its address to a dashboard."""

import pytest

from tests.console.form_rig import (
    COUNT_SCREENS,
    FORM,
    apply_draft,
    choose_device,
    control,
    drafted,
    error_at,
    fill,
    run_test,
    save,
)
from tests.console.page_rig import audit
from tests.drivers.modbus.sunspec_devices import inverter, serve

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]
MAKER = "<i>Süd</i>"
SEARCH = "#device-catalogue input"


@pytest.fixture
def host():
    with serve(inverter(MAKER)) as port:
        yield f"127.0.0.1:{port}"


@pytest.mark.long  # counts the screens of a job
def test_an_inverter_from_its_address_to_a_dashboard_in_four_screens(open_page, console, host):
    page, screens = open_page("erik", "devices"), []
    context = page.context
    context.expose_function("countScreen", lambda title: screens.append(title))  # noqa: PLW0108 - not a builtin
    context.add_init_script(COUNT_SCREENS)
    page.goto("devices?add=device")
    page.wait_for_selector(SEARCH)
    audit(page)
    page.fill(SEARCH, "toaster")
    page.wait_for_selector("text=No known device matches")
    page.fill(SEARCH, "fimer inverter")
    page.keyboard.press("Enter")

    fill(page, {"name": "roof", "link.host": host, "unit": "300"})
    page.click(f"{FORM} button.main")
    assert "255" in error_at(page, "unit")
    fill(page, {"unit": "1", "writable": True})
    page.click("button:text-is('Read the device')")
    page.wait_for_selector("#discovered-map .notice:has-text('writable')")
    fill(page, {"writable": False})
    page.click("button:text-is('Read the device')")
    assert MAKER in page.inner_text("#discovered-map .notice:has-text('all read-only')")
    audit(page)
    save(page)

    page.wait_for_url("**/devices/roof")
    apply_draft(page)
    page.wait_for_selector("tr.good[data-name='roof/power']")
    page.close()  # it refreshes itself after the change, which could swallow a click
    page = context.new_page()
    page.goto("devices/roof")
    page.click("#device-dashboard")
    page.wait_for_selector("#tiles [data-reading].good .value:text-matches('^3,?680')")
    assert screens == ["Add device", "Add SunSpec device", "Review changes", "roof"]

    client, body = console.client("erik"), {"discovery": "sunspec", "device": "roof"}
    through_link = client("POST", "device-types/discover", body).json
    assert through_link["template"]["tags"]["operating-state"]["enum"]["4"] == "mppt"
    assert client("POST", "device-types/discover", {**body, "discovery": "other"}).code == 404
    other = client("POST", "device-types/discover", {**body, "device": "oven"})
    assert (other.code, "no SunSpec marker" in other.json["detail"]) == (502, True)

    page.goto("devices?add=device")
    choose_device(page, f"use:{through_link['name']}")
    assert control(page, "use").input_value() == through_link["name"]


def test_a_known_device_fills_in_the_form_and_the_test_checks_its_map(open_page, host):
    page = open_page("erik", "devices?add=device")
    page.fill(SEARCH, "meter")
    page.wait_for_selector("[data-choice='use:eastron-sdm630']")
    assert "not tried with hardware" in page.inner_text("#device-catalogue")
    page.fill(SEARCH, "UPS")
    choose_device(page, "use:ups-mib")
    assert control(page, "driver").input_value() == "snmp"
    page.goto("devices?add=device")
    choose_device(page, "use:sunspec-inverter")
    fill(page, {"name": "shed", "link.host": host})
    outcome, text = run_test(page)
    assert outcome == "failed"
    assert "the map does not fit it (inverter-model)" in text


def test_the_form_fills_in_the_habits_of_a_map_and_shows_its_notes(open_page, console, host):
    page = open_page("erik", "devices?add=device")
    choose_device(page, "use:sma-sunny-tripower")
    assert control(page, "unit").input_value() == "3"
    fill(page, {"name": "barn", "link.host": host, "use": "huawei-sun2000"})
    control(page, "use").blur()
    page.wait_for_selector("#map-notes li:has-text('battery')")
    assert control(page, "link.host").input_value() == host
    audit(page)
    save(page)
    link = drafted(console.client("erik"), "links", "barn")
    assert (link["timeout"], link["pause_after_connect"]) == ("10s", "1s")
    assert drafted(console.client("erik"), "devices", "barn").get("unit") != 3


@pytest.mark.long  # another of a map's habits
def test_the_form_marks_a_new_inverter_as_sleeping(open_page, console, host):
    page = open_page("erik", "devices?add=device")
    choose_device(page, "use:solax-x3-mic")
    assert control(page, "sleeps").input_value() == "true"
    fill(page, {"name": "carport", "link.host": host})
    save(page)
    assert drafted(console.client("erik"), "devices", "carport")["sleeps"] is True


@pytest.mark.long  # the next test also saves a ratio
def test_the_form_has_the_ct_ratio(open_page, console, host):
    page = open_page("erik", "devices?add=device")
    choose_device(page, "use:chint-dtsu666-full")
    fill(page, {"name": "feed", "link.host": host, "ct_ratio": "40"})
    save(page)
    assert drafted(console.client("erik"), "devices", "feed")["ct_ratio"] == 40


def test_a_ratio_for_a_meter_that_can_apply_it_needs_consent(open_page, console, host):
    page = open_page("erik", "devices?add=device")
    choose_device(page, "use:eastron-sdm630")
    fill(page, {"name": "main", "link.host": host, "ct_ratio": "40"})
    with pytest.raises(AssertionError, match="switch on “Multiply in the gateway”"):
        save(page)
    save(page, {"secondary": "true"})
    device = drafted(console.client("erik"), "devices", "main")
    assert device["secondary"] is True
    assert device["ct_ratio"] == 40


def test_the_search_finds_a_map_by_its_aliases(open_page):
    page = open_page("erik", "devices?add=device")
    for query, found in {
        "wallbox": "keba",
        "Sunsynk": "deye",
        "SH10RT": "sungrow",
        "PM5330": "schneider-pm5000",
        "SDM72D-M-2": "eastron-sdm72",
        "SUN2000-10KTL-M1": "huawei",
        "Eastron SDM630 V2": "eastron-sdm630",
    }.items():
        page.fill(SEARCH, "toaster")
        page.wait_for_selector("text=No known device matches")
        page.fill(SEARCH, query)
        page.wait_for_selector(f"[data-choice^='use:{found}']")
