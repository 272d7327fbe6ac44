"""A browser offers raise and lower for a step position, and the overview lists a command that failed."""

import pytest

from tests.console.console_process import start_site
from tests.support.peers import free_port

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def add_offline_station(config):
        config["links"]["bay"] = {"driver": "iec104", "host": f"127.0.0.1:{free_port()}"}
        tags = {"tap": {"at": 1, "type": "step", "write": {}}}
        config["devices"]["bay"] = {"link": "bay", "common_address": 1, "tags": tags}

    site = start_site(tmp_path_factory.mktemp("site"), plant, add_offline_station)
    yield site
    site.kill()
    site.gateway.kill()


def test_a_step_is_raised_by_name_and_its_failure_is_listed(open_page):
    page = open_page("otto", "tags/bay/tap")
    page.click("[data-opens=write]")
    page.click("#write label:has-text('Raise')")
    page.click("#write button.main:text-is('Raise')")
    page.wait_for_selector("#write li:has-text('bay is offline')")
    page = open_page("otto", "")
    assert "raise, sent by user:otto" in page.inner_text("#failed-commands")
