"""Duplicating, disabling and templates, in a browser with a real gateway."""

from __future__ import annotations

import pytest

from tests.console.console_process import start_site
from tests.console.form_rig import COUNT_SCREENS, apply_draft, drafted, save
from tests.console.page_rig import FIND, SCRIPT
from tests.system.plant import CountingUnits
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.timeout(240), pytest.mark.long]


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    background = Background()
    plant = CountingUnits(background, units=30)
    plant.start()

    def change(config):
        tags = {"power": {"at": "hr:1", "type": "uint16", "unit": "W"}}
        config["scan"]["normal"] = "1s"
        config["devices"]["meter-01"] = {"link": "plc", "unit": 11, "tags": tags}
        config["devices"]["oven"]["heartbeat"] = {"at": "hr:101", "every": "5s"}

    site = start_site(tmp_path_factory.mktemp("site"), plant, change)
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


def check_accessibility(page):
    page.add_script_tag(path=SCRIPT)
    assert page.evaluate(FIND, None) == []


def agree(page):
    page.click("#question button.main")
    page.wait_for_selector("#question", state="detached")


def quality(console, tag):
    return console.gateway.points()[tag]["quality"]


@pytest.mark.long  # counts the screens of a job
def test_twenty_meters_from_one_in_three_screens(open_page, console, erik):
    page = open_page("erik", "devices/meter-01", bypass_csp=True)
    screens = []
    page.expose_function("countScreen", lambda title: screens.append(title))  # noqa: PLW0108 - not a builtin
    page.add_init_script(COUNT_SCREENS)
    page.reload()
    page.click("#device-actions summary")
    page.click("[data-action=duplicate]")
    page.fill("[name='device.unit']", "300")
    page.click("#copy-dialog button.main")
    failure = page.wait_for_selector("#copy-dialog .notice.bad").inner_text()
    assert failure.startswith("In meter-02: found")
    assert ".yaml" not in failure
    page.fill("[name='device.unit']", "12")
    page.fill("#copy-count", "19")
    page.wait_for_selector("#copy-preview tr:has(td:text-is('meter-20')):has(td:text-is('30'))")
    check_accessibility(page)
    page.click("#copy-dialog button.main")
    page.wait_for_url("**/devices")
    apply_draft(page)
    assert screens == ["meter-01", "Duplicate meter-01", "Review changes"]
    assert drafted(erik, "devices", "meter-20", "unit") == 30
    for number in range(1, 21):
        until(lambda number=number: quality(console, f"meter-{number:02}/power") == "good", "a value")


def test_disable_and_enable(open_page, console, erik):
    page = open_page("erik", "devices/oven", bypass_csp=True)
    for action, state, expected in (
        ("disable", "disabled", "bad/comm-lost+blocked"),
        ("enable", "good", "good"),
    ):
        if action == "disable":
            page.click("#device-actions summary")
        page.click(f"[data-action={action}]")
        agree(page)
        page.click("#draft-review")
        page.wait_for_selector("#review-dialog :text('heartbeat to oven at hr:101')", state="attached")
        page.click("#review-dialog button.main:enabled")
        page.wait_for_selector("#draft-bar[data-state=applied]")
        until(lambda expected=expected: quality(console, "oven/sp") == expected, expected)
        page.reload()
        page.wait_for_selector(f"#device-state dd.{state}")
        if action == "disable":
            check_accessibility(page)
    assert "enabled" not in drafted(erik, "devices", "oven")


def test_a_device_becomes_a_template_that_forms_edit(open_page, erik):
    page = open_page("erik", "devices/meter-01", bypass_csp=True)
    page.click("#device-actions summary")
    page.click("[data-action=save-template]")
    page.wait_for_selector("#question input")
    check_accessibility(page)
    agree(page)
    page.click("#device-state a:text-is('meter')")
    page.click("[aria-label='Edit power']")
    save(page, {"unit": "kW"})
    page.wait_for_selector("td.unit:text-is('kW')")
    check_accessibility(page)
    page.click("[data-action=edit-template]")
    page.fill("#entry-form [name=name]", "em24")
    check_accessibility(page)
    page.click("#entry-form button.main")
    page.wait_for_url("**/templates?name=em24")
    assert drafted(erik, "devices", "meter-01") == {"link": "plc", "unit": 11, "use": "em24"}
    assert drafted(erik, "templates", "em24", "tags", "power", "unit") == "kW"
