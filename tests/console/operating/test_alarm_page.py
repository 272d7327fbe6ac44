"""Alarms in a real browser: they appear automatically, are acknowledged and shelved, and clear."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.console.console_process import Console
from tests.system.plant import CountingUnits
from tests.system.waiting import until

pytestmark = pytest.mark.interop
COUNT_TONES = """
  window.tones = [];
  const start = OscillatorNode.prototype.start;
  OscillatorNode.prototype.start = function (...when) {
    tones.push(performance.now());
    return start.apply(this, when);
  };
"""


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


def test_alarm_is_raised_acknowledged_shelved_and_cleared(
    open_page: Callable[..., Any], plant: CountingUnits, console: Console
) -> None:
    page = open_page("otto", "alarms")
    page.add_init_script(COUNT_TONES)
    page.clock.install()
    page.reload()
    page.wait_for_selector("text=No active alarms")
    page.click("#sound:has-text('Sound is off')")  # browsers allow sound only after a click

    def tones_in_five_seconds() -> int:
        page.clock.fast_forward(5000)  # the clock also runs between the calls, so count by the page's time
        return page.evaluate("tones.filter((time) => performance.now() - time < 5000).length")

    assert tones_in_five_seconds() == 0
    plant.setpoints[1, 100] = 180
    row = page.locator(".alarm", has_text="Set-point of the oven above 150")
    row.wait_for()
    until(lambda: page.title().startswith("(1) Alarms"), "the number in the title")
    assert "180 °C, limit 150" in row.text_content()
    assert tones_in_five_seconds() == 2

    row.get_by_role("button", name="Acknowledge").click()
    page.locator(".alarm", has_text="active, acknowledged").wait_for()
    until(lambda: page.title().startswith("Alarms"), "no number in the title")
    assert tones_in_five_seconds() == 0
    assert console.gateway.audit("alarms")[-1]["by"] == "otto"

    row.get_by_role("button", name="More").click()
    page.select_option("[name=do]", "shelve")
    page.click("#act button.main")
    # a reason is required
    assert page.evaluate("document.querySelector('#act [name=why]').validity.valueMissing")
    page.select_option("[name=for]", "2h")
    page.fill("[name=why]", "Valve V3 is <b>open</b>")
    page.click("#act button.main")
    silenced = page.locator(".silenced", has_text="shelved until")
    silenced.wait_for()
    assert "Valve V3 is <b>open</b>" in silenced.text_content()

    silenced.get_by_role("button", name="Unshelve").click()
    plant.setpoints[1, 100] = 20
    page.wait_for_selector("text=No active alarms")

    def rows() -> int:
        page.goto("alarms/history")
        return page.locator("tr", has_text="oven/sp:high").count()

    until(lambda: rows() == 6, "most frequent, raised, three actions, cleared")


def test_viewer_sees_alarms_but_has_no_actions(open_page: Callable[..., Any], plant: CountingUnits) -> None:
    plant.setpoints[1, 100] = 180
    try:
        page = open_page("vera", "alarms")
        page.locator(".alarm").wait_for()
        assert page.locator("main .alarm button").count() == 0
        page.goto("tags/oven/sp")
        assert page.locator("#tag-alarms .notice.bad", has_text="above 150").count() == 1
    finally:
        plant.setpoints[1, 100] = 20
