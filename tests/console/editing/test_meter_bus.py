"""A scan of an M-Bus leads to meters on the Consumption page, in a browser with a real gateway."""

import pytest

from tests.console.console_process import start_site
from tests.kit.simulate.simulator import simulator
from tests.system.process import no_tracebacks
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.long, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    with simulator(
        "drivers/mbus/sample.yaml", "--listen", "127.0.0.1:0", protocol="mbus", folder=ROOT
    ) as bus:

        def change(config):
            config["links"]["meters"] = {"driver": "mbus", "host": bus.addresses[0], "serial": "38400-8E1"}

        site = start_site(tmp_path_factory.mktemp("site"), plant, change)
        yield site
        site.kill()
        site.gateway.kill()
    no_tracebacks([site.gateway])


def test_scanned_meters_get_their_tags_and_are_billed(open_page, console):
    page = open_page("erik", "links/meters")
    page.click("#find")
    page.select_option("#discovery [name=addresses]", "secondary")
    page.click("#discovery .main")
    page.click("#discovery a:has-text('Open in editor')")
    page.wait_for_selector(".cm-line:has-text('water-08021382')")
    page.click("#review")
    page.click("dialog button:text-is('Apply')")
    page = open_page("erik", "devices")

    def has_media():
        page.goto(f"{console.url}/consumption")
        text = page.inner_text("body")
        return "Heat" in text and "Water" in text

    until(has_media, "both media")
    page = open_page("erik", "devices/heat-70112345/browse")
    page.wait_for_selector("[data-node=energy]:has-text('kWh'):has-text('tag energy')")
