"""The picture on the Overview: what its lines say, how a large site is grouped, and where a click leads."""

import asyncio
import html
import re

import pytest

from gateway.console.site_parts import ROWS_MAX, grouped, input_parts, output_parts
from tests.console.console_in_memory import Gateway, console, send_request
from tests.console.sample_sites import site_status
from tests.console.status_samples import MACHINE, component


def load(folder, status, path="/"):
    responses = {"/status": status, "/machine": MACHINE, "/notifications/warnings": {"warnings": []}}

    async def request():
        app = console(folder)
        Gateway(lambda request: (200, responses[request.path])).connect_console(app)
        return await send_request(app, "GET", path, authorization="Bearer of-vera")

    response = asyncio.run(request())
    assert response.code == 200
    return response.body.decode()


def lines(page):
    """Return the level, the address and the text of each line, as a screen reader gets it."""
    rows = re.findall(r'<li class="(\w+)[^>]*>\s*<a href="([^"]*)"[^>]*>(.*?)</li>', page, re.DOTALL)
    return [
        (level, html.unescape(address), " ".join(re.sub("<[^>]*>", " ", text).split()))
        for level, address, text in rows
    ]


def test_a_line_has_its_state_rate_and_backlog(tmp_path):
    assert lines(load(tmp_path, site_status(3, down=1, degraded=1, backlog=1234))) == [
        ("good", "links/line-0", "line-0 modbus plc-0.example:502 up 20 values/s"),
        ("uncertain", "links/line-1", "line-1 opcua meter-1 not responding degraded 20 values/s"),
        ("bad", "links/line-2", "line-2 modbus connection refused down"),
        ("bad", "uplinks/cloud", "cloud mqtt no route to host down 1,234 waiting"),
        ("good", "servers/scada", "scada opcua server 0.0.0.0:4840 up 1 client"),
    ]


@pytest.mark.parametrize(
    ("links", "down", "degraded"), [(20, 3, 0), (21, 0, 0), (300, 1, 0), (300, 30, 9), (300, 300, 0)]
)
def test_grouping_hides_no_link_and_no_fault(links, down, degraded):
    rows = grouped(input_parts(site_status(links, down=down, degraded=degraded)))
    assert len(rows) <= ROWS_MAX
    for level, expected in {"bad": down, "uncertain": degraded, "good": links - down - degraded}.items():
        assert sum(row.members for row in rows if row.level == level) == expected
    assert sum(row.amount for row in rows) == 20 * (links - down)


def test_a_large_site_names_its_fault_and_a_group_opens_its_members(tmp_path):
    status = site_status(300, down=1)
    fault, group, *_ = lines(load(tmp_path, status))
    assert fault[:2] == ("bad", "links/line-299")
    assert group[2] == "128 links modbus line-0, line-2 and 126 more up 2,560 values/s"
    table = load(tmp_path, status, f"/{group[1]}")
    assert re.findall(r'<td class="wide short">(.*?)</td>', table) == ["modbus link"] * 129


def test_documents_recipients_and_other_sites_have_lines():
    status = site_status(0) | {"uplinks": [], "servers": []}
    status["services"] = {
        "documents": {
            "sources": [{"name": "ward", "driver": "hl7", "accepted_total": 7}],
            "destinations": [{"name": "lab", "driver": "fhir", "delivered_total": 1, "waiting": 6}],
        }
    }
    status["components"] = [
        component("source", "ward", "ok"),
        component("destination", "lab", "down"),
        component("recipient", "shift", "degraded", pending=2),
        component("site", "here", "ok"),
        component("site", "north", "ok", pending=5, pending_unit="keys"),
    ]
    parts = [*input_parts(status), *output_parts(status)]
    assert [(part.name, part.level, part.traffic, part.backlog) for part in parts] == [
        ("ward", "good", "7 documents", 0),
        ("lab", "bad", "1 document", 6),
        ("shift", "uncertain", "", 2),
        ("north", "good", "", 5),
    ]


def test_a_link_of_a_standby_is_no_fault():
    status = site_status(1) | {"components": [component("link", "line-0", "standby")]}
    status["links"][0]["state"] = "stopped"
    assert [(part.level, part.state) for part in input_parts(status)] == [("good", "standby")]


def test_a_full_journal_is_coloured(tmp_path):
    full = {
        "journal": {"state": "full", "size_bytes": 0},
        "components": [component("journal", "values", "down")],
    }
    assert re.search(
        r'id="journal" class="inner bad".*\s*<small>full,', load(tmp_path, site_status(1) | full)
    )


def test_a_reason_stays_text(tmp_path):
    status = site_status(1, down=1)
    status["links"][0]["reason"] = '"><script>'
    assert '"><script>' not in load(tmp_path, status) + load(tmp_path, status, "/traffic")
