"""The forms follow the task: fields that apply, menus, scaling, and errors in the form's own words."""

from __future__ import annotations

import pytest

from tests.console.console_process import start_site
from tests.console.form_rig import FORM, apply_draft, control, drafted, error_at, fill, open_form, save
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.timeout(240), pytest.mark.long]
TAGS = ["devices", "pump", "tags"]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def change(config):
        config["gateway"]["name"] = "gw1"
        template = {"defaults": {"order": "CDAB"}, "tags": {"run": {"at": "hr:1", "bit": 0}}}
        config["templates"] = {"pump": template}
        tags = {
            "flow": {"at": "hr:2", "type": "float32"},
            "mode": {"at": "hr:4", "type": "uint16"},
        }
        config["devices"]["pump"] = {
            "link": "plc",
            "unit": 1,
            "use": "pump",
            "defaults": {"description": "P"},
            "tags": tags,
        }

    site = start_site(tmp_path_factory.mktemp("site"), plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log


@pytest.fixture
def erik(console):
    client = console.client("erik")
    yield client
    client("DELETE", "config/draft")


def rejected(page, name, values, button="button.main"):
    fill(page, values)
    page.click(f"{FORM} {button}")
    return error_at(page, name)


def test_a_tag_is_scaled_and_a_decimal_comma_is_never_a_list(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, kind="tag", path=TAGS)
    fill(page, {"name": "level", "at": "hr:5", "type": "string", "length": "8"})
    assert control(page, "scale").is_hidden()
    text = rejected(page, "invalid", {"type": "int16", "invalid": "1, 999,9", "scale": "0", "range.0": "0,5"})
    assert "999.9, with a decimal point" in text
    assert "0.5, with a decimal point" in error_at(page, "range.0")
    assert "non-zero factor" in error_at(page, "scale")
    assert "{" not in error_at(page, "scale")
    points = {"scale.raw.0": "0", "scale.raw.1": "27648", "scale.eu.0": "0", "scale.eu.1": "2.5"}
    save(page, {"invalid": "999, 9", "range.0": "", "scale.as": "raw, eu", **points})
    scale = {"raw": [0, 27648], "eu": [0, 2.5]}
    assert drafted(erik, *TAGS, "level") == {
        "at": "hr:5",
        "type": "int16",
        "scale": scale,
        "invalid": [999, 9],
    }


def test_the_alarm_form_follows_the_type_of_the_tag(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, path=[*TAGS, "run", "alarm"])
    assert "Add alarm of pump/run" in page.inner_text(FORM)
    assert control(page, "high").is_hidden()
    control(page, "when").select_option(label="off")
    save(page)
    assert drafted(erik, *TAGS, "run", "alarm") == {"when": False}
    open_form(page, path=[*TAGS, "mode"])
    page.click(f"{FORM} summary:has-text('State names')")
    page.get_by_label("Add to Names of values").click()
    save(page, {"enum.0.key": "2", "enum.0": "tripped"})
    open_form(page, path=[*TAGS, "mode", "alarm"])
    page.get_by_label("tripped").check()
    save(page)
    assert drafted(erik, *TAGS, "mode", "alarm") == {"when": ["tripped"]}
    open_form(page, path=[*TAGS, "flow", "alarm"])
    assert control(page, "when").is_hidden()
    text = rejected(page, "high", {"high": "5", "low": "9"})
    assert text == "Found “High limit” 5 with “Low limit” 9, expected a limit above “Low limit”."


def test_a_device_sets_scan_rate_and_word_order_and_test_reports_at_the_field(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, path=TAGS[:2])
    assert control(page, "defaults.order").locator(":checked").text_content().startswith("CDAB")
    assert "300" in rejected(page, "unit", {"unit": "300"}, "#entry-test")
    assert ".yaml" not in page.inner_text(FORM)
    save(page, {"unit": "1", "defaults.order": "BADC", "defaults.scan": "750ms"})
    assert drafted(erik, *TAGS[:2], "defaults") == {"description": "P", "order": "BADC", "scan": "750ms"}


def test_a_new_gateway_is_named(open_page, erik):
    page = open_page("erik")
    page.click("#first-steps a:not(.done):has-text('Name this gateway')")
    control(page, "time_zone").select_option("Asia/Tokyo")
    assert not page.locator(f"{FORM} .danger").count()
    save(page, {"name": "north-1", "site": "north"})
    assert drafted(erik, "gateway") == {"name": "north-1", "site": "north", "time_zone": "Asia/Tokyo"}
    apply_draft(page)
    until(lambda: erik("GET", "status").json["gateway"] == "north-1", "the new name")
    page.goto("./")
    page.wait_for_selector("#first-steps a.done:has-text('Name this gateway')")
    assert "north-1" in page.title()


def test_a_device_is_offered_only_the_maps_of_its_protocol(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, path=TAGS[:2])
    options = control(page, "use").locator("option")
    options.filter(has_text="eastron-sdm630").wait_for(state="attached")
    assert "j1939-engine" not in options.all_text_contents()


def test_a_wrong_database_url_does_not_ask_for_a_topic(open_page, erik):
    page = open_page("erik", "you")
    open_form(page, kind="uplink")
    assert "USER@HOST" in rejected(page, "url", {"name": "db", "kind": "postgres", "url": "127.0.0.1"})
    assert "'topic'" not in page.inner_text(FORM)


def test_an_error_that_lists_fields_has_the_label_of_each(open_page):
    page = open_page("erik", "connections")
    page.get_by_role("button", name="Add recipient").click()
    page.locator(FORM).get_by_label("Name").first.fill("shift")
    page.locator(FORM).get_by_text("Save to draft").click()
    assert page.locator(FORM).get_by_text("expected exactly one").first.text_content() == (
        "Found no “Mail addresses”, “Webhook URL” or “Publish to a topic”, "
        "expected exactly one of “Mail addresses”, “Webhook URL” and “Publish to a topic”."
    )
