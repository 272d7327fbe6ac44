"""An engineer changes the configuration from pages with a chart: alarm limits and the history."""

from __future__ import annotations

import pytest

from tests.console.console_process import start_site
from tests.console.page_rig import RECORD_TEXTS, drawn

pytestmark = [pytest.mark.interop, pytest.mark.timeout(180)]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site without a history, whose recipient gets high and urgent alarms."""

    def change(config):
        config["notify"] = {"to": {"shift": {"webhook": "http://127.0.0.1:9/"}}}
        config["devices"]["oven"]["tags"]["level"] = {"at": "hr:150", "type": "uint16", "unit": "%"}
        config["devices"]["oven"]["tags"]["sp"]["alarm"]["high_high"] = {"limit": 190, "priority": "urgent"}

    site = start_site(tmp_path_factory.mktemp("settings"), plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log


@pytest.fixture
def open_chart(open_page):
    def open_as(user, path):
        page = open_page(user, None)
        page.add_init_script(RECORD_TEXTS)
        page.goto(path)
        return page

    return open_as


def apply(page):
    page.click("#review-dialog button.main")
    page.wait_for_selector("#draft-bar[data-state=applied]")


def save_form(page):
    page.click("#entry-form button.main")
    page.click("#draft-review")
    apply(page)


def test_a_limit_is_added_and_changed_in_a_form(open_chart):
    page = open_chart("erik", "tags/oven/level")
    page.click("text=Add alarm")
    page.fill("#entry-form [name=high]", "90")
    save_form(page)
    drawn(page, "high 90")
    assert "the recipient shift gets only high and above" in page.inner_text("#tag-alarms .notified")

    page.click("text=Edit alarm")
    assert page.input_value("#entry-form [name=high]") == "90"
    page.fill("#entry-form [name=high]", "80.5")
    page.select_option("#entry-form [name=priority]", label="high")
    save_form(page)
    drawn(page, "high 80.5")
    assert page.inner_text("#tag-alarms .notified").strip() == "Notifies shift (webhook)."


@pytest.mark.long  # like test_forms_keep_the_settings_of_a_long_form
def test_a_limit_with_its_own_priority_survives_an_edit(open_chart):
    page = open_chart("erik", "tags/oven/sp")
    page.click("text=Edit alarm")
    page.fill("#entry-form [name=low]", "-5")
    save_form(page)
    drawn(page, "high high 190", "high 150", "low -5")
    line = page.inner_text("#tag-alarms [data-condition=high_high]")
    assert "urgent priority" in line
    assert "Notifies shift" in line


def test_an_operator_is_offered_no_form(open_chart):
    page = open_chart("otto", "tags/oven/sp")
    drawn(page, "high 150")
    assert page.locator("[data-form], #keep-history").count() == 0


def test_the_history_is_turned_on_from_the_notice(open_chart, console):
    page = open_chart("erik", "trends?tag=oven/count")
    assert page.is_hidden("#csv")
    assert "No history is kept." in page.inner_text("#no-history")
    page.click("#keep-history")
    apply(page)
    page.wait_for_selector("#no-history", state="detached")
    page.wait_for_selector("#csv[href*='history.csv']")
    assert console.client("vera")("GET", "history/recording?tag=oven/count").json["state"] == "on"
    assert page.locator("#keep-aggregates").count() == 0  # that is set too
