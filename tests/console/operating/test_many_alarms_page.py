"""The alarm list in a browser, with 10,000 active alarms."""

from __future__ import annotations

import pytest

from tests.console.console_process import start_site
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(240)]
HALLS, TAGS = 10, 1000


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site whose registers are all below their limit. The first tag of each hall is urgent."""

    def change(config):
        tags = {
            f"t{n}": {
                "at": f"hr:{1000 + n}",
                "type": "uint16",
                "alarm": {"low": 5, "priority": "medium" if n else "urgent"},
            }
            for n in range(TAGS)
        }
        config["scan"]["normal"] = "5s"
        config["alarms"] = {"own": False}
        config["devices"] = {f"hall{n}": {"link": "plc", "unit": 1, "tags": tags} for n in range(HALLS)}

    site = start_site(tmp_path_factory.mktemp("alarms"), plant, change)
    yield site
    site.kill()
    site.gateway.kill()
    assert "Traceback" not in site.log, site.log


def test_the_list_is_paged_filtered_and_acknowledged(open_page, console):
    otto = console.client("otto")
    until(lambda: otto("GET", "alarms/list?text=below&limit=0").json["count"] == HALLS * TAGS, "all alarms")
    page = open_page("otto", "alarms?text=below")
    changes = []
    page.on("request", lambda request: request.method != "GET" and changes.append(request.url))

    def names():
        return page.eval_on_selector_all(".alarm", "(rows) => rows.map((row) => row.dataset.alarm)")

    first = names()
    assert len(first) == 50
    assert set(first[:HALLS]) == {f"hall{n}/t0:low" for n in range(HALLS)}
    page.click("[rel=next]")
    page.wait_for_selector("text=51 to 100 of 10,000")
    assert not set(names()) & set(first)

    page.fill("#alarm-filter [name=device]", "hall3")
    page.select_option("#alarm-filter [name=priority]", "urgent")
    page.click("text=Acknowledge all 1 in this filter")
    page.wait_for_selector("text=1 alarm in this filter, 0 unacknowledged")
    page.goto("alarms?text=below&device=hall3")
    assert "hall3/t0:low" not in names(), "an acknowledged urgent alarm follows all unacknowledged ones"

    page.goto("alarms?text=below")
    changes.clear()
    page.click("text=Acknowledge all 9,999")
    page.wait_for_selector("text=Acknowledged 9,999 alarms.")
    page.wait_for_selector("text=10,000 alarms in this filter, 0 unacknowledged")
    assert [url for url in changes if "/alarms" in url] == [f"{console.url}/api/v1/alarms/acknowledge"]
