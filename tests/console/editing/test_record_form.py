"""The form for a triggered record, in a browser with a real gateway."""

from __future__ import annotations

import pytest

from tests.console.console_process import start_site
from tests.console.form_rig import FORM, apply_draft, drafted, error_at, fill, save

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    site = start_site(tmp_path_factory.mktemp("site"), plant)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log + site.gateway.log


def test_an_engineer_adds_a_record(open_page, console):
    page = open_page("erik", "connections?add=record")
    page.wait_for_selector(f"{FORM} form")
    fill(page, {"name": "cycle", "trigger": "oven/nothing", "on": "change", "match": "oven/sp"})
    page.click(f"{FORM} button.main")
    assert "Found no tag 'oven/nothing'" in error_at(page, "trigger")
    save(page, {"trigger": "oven/sp"})
    (record,) = drafted(console.client("erik"), "records")
    assert (record["name"], record["trigger"], record["on"]) == ("cycle", "oven/sp", "change")
    apply_draft(page)
    assert console.gateway.status()["services"]["records"][0]["name"] == "cycle"
    for path in ("/", "/devices", "/connections", "/tags/cycle/sp"):
        response = console.client("erik").page(path)
        assert (response.code, b"failed to show" in response.body) == (200, False), path
