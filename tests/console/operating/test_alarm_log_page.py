"""Two operators share an alarm, one of them with the keyboard alone, and a recipient gets its mail."""

import csv
import email
import email.policy
from pathlib import Path

import pytest

from tests.console.console_process import PASSWORD, start_site
from tests.console.form_rig import apply_draft, save
from tests.features.alarms.notifications.mail_rig import ANNA, serving
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
HIGH, OPEN = "oven/sp:high", "oven/hatch:state"
ROW = f"[data-alarm='{HIGH}']"
TAB_STOPS_MAX = 80


@pytest.fixture(scope="module")
def mailbox():
    with serving() as served:
        yield served


@pytest.fixture(scope="module")
def console(plant, mailbox, tmp_path_factory):
    def change(config):
        hatch = {"at": "hr:120", "type": "uint16", "alarm": {"when": 1, "priority": "urgent"}}
        config["devices"]["oven"]["tags"]["hatch"] = hatch
        server = {"server": f"127.0.0.1:{mailbox[1]}", "from": "gw1@plant.example", "tls": "off"}
        config["notify"] = {"server": server}

    site = start_site(tmp_path_factory.mktemp("site"), plant, change)
    file = site.gateway.config_dir / "gateway.yaml"  # JSON, which cannot have the numeric keys of `enum`
    file.write_text(file.read_text().replace('"hr:120",', '"hr:120", enum: {0: shut, 1: open},'))
    site.gateway.reload()
    until(lambda: b"shut" in site.client("vera").page("/tags/oven/hatch").body, "the labels")
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log


def tab_to(page, selector):
    """Press Tab until the focus is on a control that matches."""
    page.wait_for_selector(selector)
    for _ in range(TAB_STOPS_MAX):
        if page.evaluate("(selector) => document.activeElement.matches(selector)", selector):
            return
        page.keyboard.press("Tab")
    raise AssertionError(f"the keyboard does not reach {selector}")


def enter(page, selector):
    tab_to(page, selector)
    page.keyboard.press("Enter")


def choose_action(page, action, text):
    """Use the dialog of the set-point's alarm."""
    page.wait_for_selector("#act", state="hidden")
    enter(page, f"{ROW} [data-do=more]")
    page.keyboard.type(action)
    tab_to(page, "#act [name=why]")
    page.keyboard.type(text)
    page.keyboard.press("Enter")


def events(page):
    """Return the event and the message or comment of each row, oldest first."""
    rows = page.locator(".alarm-events tbody tr").all()
    cells = [row.locator("td").all_text_contents()[1:] for row in reversed(rows)]
    return [(event.partition(" until ")[0].replace("\xa0", " "), text) for event, text in cells]


def test_a_shift_with_the_keyboard_and_its_log(open_page, console, plant):
    page, colleague = open_page("", "login"), open_page("erik", "alarms")
    for name, text in (("name", "otto"), ("password", PASSWORD)):
        tab_to(page, f"[name={name}]")
        page.keyboard.type(text)
    page.keyboard.press("Enter")
    enter(page, "[data-page='/alarms']")
    plant.setpoints[1, 100] = 180

    choose_action(colleague, "Add", "Valve V3 sticks")
    page.wait_for_selector(f"{ROW} .comment")
    tab_to(page, f"{ROW} [data-do=acknowledge]")
    plant.setpoints[1, 120] = 1  # an urgent alarm takes the first place in the list
    page.wait_for_selector(".alarm:has-text('raised at open')")
    page.keyboard.press("Enter")
    page.wait_for_selector(f"{ROW}:has-text('active, acknowledged'):has-text('last action by otto')")
    assert page.inner_text(f"{ROW} .comment") == "erik: Valve V3 sticks"
    page.wait_for_selector(f"{ROW} [data-do=more]:focus")
    page.wait_for_selector(f"[data-alarm='{OPEN}'].waits")

    choose_action(page, "Confirm", "Valve freed")
    page.wait_for_selector(f"{ROW}:has-text('active, acknowledged, confirmed')")
    choose_action(page, "Shelve", " ")
    assert (
        page.wait_for_selector("#act-fault").inner_text().startswith("Cannot shelve: shelving needs a reason")
    )
    page.keyboard.type("Cooling down")
    page.keyboard.press("Enter")
    colleague.click(f"{ROW} [data-do=unshelve]")
    page.wait_for_selector(f"{ROW}:not(.silenced):has-text('last action by erik')")
    assert page.inner_text(f"{ROW} .comment") == "otto: Cooling down"
    page.wait_for_selector("#act", state="hidden")
    enter(page, "#acknowledge-all")
    page.wait_for_selector("#acknowledge-all", state="detached")

    enter(page, f"{ROW} a[href^=tags]")
    page.wait_for_selector("#now.good")
    enter(page, "[data-opens=write]")
    page.keyboard.type("120")
    page.wait_for_selector("#write button.main:enabled")
    page.keyboard.press("Enter")
    page.wait_for_selector("#write li:has-text('Verified')")
    page.keyboard.press("Escape")
    page.wait_for_selector(".alarm-events:has-text('cleared')")
    expected = [
        ("raised at 180 °C", "Set-point of the oven above 150 °C"),
        ("commented by erik", "Valve V3 sticks"),
        ("acknowledged by otto", ""),
        ("confirmed by otto", "Valve freed"),
        ("shelved by otto", "Cooling down"),
        ("unshelved by erik", ""),
        ("cleared at 120 °C", "Set-point of the oven above 150 °C"),
    ]
    enter(page, "#tag-alarm-history a")
    tab_to(page, "#csv")
    assert events(page) == expected
    with page.expect_download() as download:
        page.keyboard.press("Enter")
    rows = csv.DictReader(Path(download.value.path()).read_text("utf-8-sig").splitlines())
    assert [row["by"] for row in rows] == ["", "erik", "otto", "otto", "otto", "erik", ""]
    enter(page, ".user button")
    page.wait_for_selector("[name=password]")

    viewer = open_page("vera", "alarms/history?source=oven/hatch")
    assert [event for event, _ in events(viewer)] == ["raised at open", "acknowledged by otto"]
    table = console.client("vera").page("/api/v1/alarms/history.csv?source=oven/hatch").body
    assert [row["value"] for row in csv.DictReader(table.decode("utf-8-sig").splitlines())] == ["open", ""]
    viewer.set_viewport_size({"width": 375, "height": 750})
    assert viewer.locator(".frequent-alarms tbody tr").bounding_box()["height"] < 50, "one line"
    viewer.goto("alarms/history?source=oven/sp&events=actions")
    assert events(viewer) == expected[1:-1]
    shown = viewer.goto("tags/oven/sp").text()
    assert all(text in shown for _, text in expected)


def test_the_dialog_asks_again_if_a_colleague_has_acted(open_page, plant):
    row = f"[data-alarm='{OPEN}']"
    plant.setpoints[1, 120] = 1
    page, colleague = open_page("otto", "alarms"), open_page("erik", "alarms")
    for browser, action, why in ((page, "shelve", "Cleaning"), (colleague, "out-of-service", "Dismantled")):
        browser.click(f"{row} [data-do=more]")
        browser.select_option("#act [name=do]", action)
        browser.fill("#act [name=why]", why)
    colleague.click("#act button.main")
    colleague.wait_for_selector(f"{row}.silenced")
    page.click("#act button.main")
    page.wait_for_selector("#act-fault:has-text('has changed in the meantime')")
    shown = "out of service until further notice · last action by erik · erik: Dismantled"
    assert page.inner_text("#act-state") == shown
    page.click("#act button.main")
    page.wait_for_selector(f"{row}:has-text('out of service until'):has-text('also shelved until')")
    assert page.inner_text(f"{row} .comment") == "otto: Cleaning"


def test_a_recipient_that_is_added_in_the_console_gets_a_test_and_an_alarm(open_page, plant, mailbox):
    box, _ = mailbox
    page = open_page("erik", "connections?add=recipient")
    save(page, {"name": "shift", "mail": ANNA, "priority": "medium"})
    apply_draft(page)
    page.goto("alarms/history")
    page.click("[data-test=shift]")
    page.wait_for_selector("#test-result:has-text('shift accepted the test message')")
    assert [ANNA] in box.delivered

    def subjects():
        return [
            email.message_from_bytes(data, policy=email.policy.default)["Subject"] for data in box.contents
        ]

    plant.setpoints[1, 100] = 190
    until(lambda: any("above 150" in subject for subject in subjects()), subjects)
