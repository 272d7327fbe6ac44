"""Help answers ordinary phrases, and ranks tasks above the reference, and both above pages for developers."""

from __future__ import annotations

import json
import re
from contextlib import closing

import pytest

from script.manual_site.pages import ROOT, Manual, site_url
from script.manual_site.search_index import Entry, search_index

pytestmark = pytest.mark.interop

# Each phrase has a pattern for the addresses of the sections that answer it (model-labelled).
TASKS = {
    "add a modbus device": "first-device|commissioning.html(#from-a|$)|modbus/index.html(#example|$)",
    "device is offline": "#a-device-does-not-respond|#alarms-for-devices-that",
    "forgot my password": "#the-console-does-not-open|console.html#users",
    "send an email when an alarm occurs": "#an-alarm-by-mail|#email-webhooks",
    "export data to excel": "history.html(#daily-csv|$)|console.html#trends",
    "make a backup": "#backup-and-restore|#back-up-and",
    "install on a raspberry pi": "start/appliance.html(#install|$)",
    "connect to aws": "#aws-iot-core",
    "wrong values from modbus": "#a-value-is-wrong",
    "values are swapped": "#a-value-is-wrong",
    "function 23": "modbus/index.html#function-23",
    "add another meter": "meters.html#with-real-meters",
    "change the polling interval": "#polling-interval",
    "disk is full": "#losses-on-a-full-disk|#when-things-break",
    "read a siemens plc": "s7/index.html(#a-real|#try|$)",
    "where are the logs": "appliance.html#logs",
    "update to a new version": "upgrading.html$|appliance.html#update",
    "renew a certificate": "console.html#certificate|#tls-or-a",
    "log data to a sql database": "databases.html(#postgresql|$)|mariadb.html$",
    "bill tenants for electricity": "tutorials/meters|#bill-a",
    "high availability": "gateways/redundancy.html$|redundant-pair",
    "oauth client credentials": "storage.html#oauth-client-credentials",
    "change time zone": "commissioning.html#change-the-time-zone",
    "add a user": "console.html#users",
    "store a file on the cluster": "cluster.html#(files|keep-files)",
}
LOOK_UPS = {
    "known limits": "reference/known-limits",
    "http api": "reference/http-api",
    "write a driver": "development/drivers",
    "python client": "clients/python",
}
PROGRAM = """(input) => {
  const [sections, queries] = JSON.parse(input);
  const search = new ManualSearch(sections);
  return queries.map((query) => search.find(query).sections.slice(0, 3).map(
    ({ url, chapter }) => ({ url, chapter })));
}"""


def first_three(chromium, entries, queries):
    """Run the site's search, and return the first three results of each query."""
    with closing(chromium.new_page()) as page:
        page.add_script_tag(path=ROOT / "script/manual_site/theme/assets/search.js")
        return dict(zip(queries, page.evaluate(PROGRAM, json.dumps([entries, queries])), strict=True))


@pytest.fixture(scope="module")
def results(chromium):
    entries = [entry._replace(target=site_url(entry.target)) for entry in search_index(Manual(ROOT))]
    return first_three(chromium, entries, [*TASKS, *LOOK_UPS])


@pytest.mark.parametrize(("phrase", "answer"), (TASKS | LOOK_UPS).items(), ids=[*TASKS, *LOOK_UPS])
def test_answer_is_among_the_first_three_results(results, phrase, answer):
    urls = [result["url"] for result in results[phrase]]
    assert any(re.search(answer, url) for url in urls), urls


def test_first_result_for_a_task_is_a_guide(results):
    assert [phrase for phrase in TASKS if results[phrase][0]["chapter"] in {"Reference", "Develop"}] == []


def test_the_gateways_time_zone_comes_before_that_of_documents(results):
    assert not any("hospitals/" in result["url"] for result in results["change time zone"][:2]), results[
        "change time zone"
    ]


def test_chapter_outweighs_more_mentions_of_a_word(chromium):
    entries = [
        Entry(f"{number}.html", "Page", "Heading", "pump " * count + "other " * (30 - count), "", "", chapter)
        for number, (chapter, count) in enumerate([("Develop", 8), ("Reference", 4), ("Operate", 2)])
    ]
    ranked = first_three(chromium, entries, ["pump"])["pump"]
    assert [result["chapter"] for result in ranked] == ["Operate", "Reference", "Develop"]
