"""From the delivered configuration to a value at the broker, an alarm mail and a dashboard, without YAML."""

from __future__ import annotations

import json
import re

import pytest

from tests.console.api_client import PASSWORD
from tests.console.first_device import broker, meter
from tests.console.first_run import ADDRESS, first_run
from tests.console.form_rig import COUNT_SCREENS, apply_draft, choose_device, fill, run_test, save
from tests.features.alarms.notifications.mail_rig import ANNA, serving
from tests.system.listeners import PahoListener
from tests.system.waiting import until

__all__ = ["broker", "meter"]
pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


@pytest.fixture
def site(tmp_path):
    with first_run(tmp_path) as run:
        yield run


@pytest.fixture
def page(site, chromium):
    """The overview of a new gateway, after its first administrator was created."""
    context, errors = chromium.new_context(), []
    page = context.new_page()
    page.on("pageerror", lambda error: errors.append(str(error)))
    page.goto(re.search(ADDRESS, site.printed)[0])
    page.wait_for_selector("[name=code]", state="hidden")
    for name, text in {"name": "anna", "password": PASSWORD, "again": PASSWORD}.items():
        page.fill(f"[name={name}]", text)
    page.click("button.main")
    page.wait_for_selector("#first-steps")
    yield page
    context.close()
    assert not errors, errors


def test_a_float_reaches_the_broker_in_six_screens_and_a_mail_and_a_dashboard_in_eleven(
    site,
    page,
    meter,
    broker,
):
    file = site.folder / "gateway.yaml"
    delivered = file.read_text().splitlines()
    listener = PahoListener(broker.port, "#")
    screens, visited = [], []
    page.expose_function("countScreen", lambda title: screens.append(title))  # noqa: PLW0108 - not a builtin
    page.add_init_script(COUNT_SCREENS)
    page.on("framenavigated", lambda frame: visited.append(frame.url))
    page.reload()
    try:
        screens.append("Overview")  # the user chooses a card
        page.click("#first-steps a:has-text('Add a device')")
        choose_device(page)
        fill(page, {"name": "meter", "link.host": f"127.0.0.1:{meter}"})
        assert run_test(page)[0] == "passed"
        save(page)

        page.click("[data-node='hr:0'] .cell:text-is('230.5')")
        page.fill("#browse-picks [name=name]", "voltage")
        page.fill("#browse-picks [name=unit]", "V")
        page.click("#browse-add")

        page.click("#browse-send")
        fill(page, {"name": "plant", "url": f"mqtt://127.0.0.1:{broker.port}"})
        assert run_test(page)[0] == "passed"
        save(page)

        apply_draft(page)
        message = listener.wait_for(
            lambda message: message.topic == "gw1/meter/voltage" and b"230.5" in message.payload, "the value"
        )
    finally:
        listener.close()
    assert json.loads(message.payload)["v"] == 230.5
    assert screens == ["Overview", "Add device", "Add device", "Find tags", "Add uplink", "Review changes"]

    with serving() as (mailbox, smtp_port):
        page.click("button:text('Add recipient')")
        server = {"server": f"127.0.0.1:{smtp_port}", "tls": "off", "from": "gw1@plant.example"}
        fill(page, {"name": "shift", "mail": ANNA, **{f"mail-server.{key}": server[key] for key in server}})
        assert run_test(page)[0] == "passed"
        assert not mailbox.delivered
        save(page)

        page.click("#menu a:text-is('Tags')")
        page.click("a:text-is('voltage')")
        page.click("button:has-text('Add alarm')")
        save(page, {"high": "200"})

        page.click("#pin")
        page.click("#widget-dialog button.main")
        dashboard = page.wait_for_selector("#pinned a").evaluate("(link) => link.href")

        apply_draft(page)
        until(lambda: mailbox.delivered, "the alarm mail")
        assert mailbox.delivered[0] == [ANNA]

    page.goto(dashboard)
    page.wait_for_selector("#tiles [data-reading].good .value:has-text('230.5')")
    screens.append("the dashboard")
    assert len(screens) <= 11, ", ".join(screens)
    assert not [url for url in visited if "/configuration" in url]
    written = iter(file.read_text().splitlines())
    assert all(line in written for line in delivered)  # in their order, with all comments
