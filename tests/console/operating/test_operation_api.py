"""The API for operator tasks: tags, history, commands, links and system resources."""

from __future__ import annotations

import json
import re
import time
from itertools import islice
from typing import Any
from urllib.request import Request, urlopen

import pytest
import yaml
from websockets.sync.client import connect

from tests.console.api_client import ApiClient
from tests.console.complete_site import OFFSET
from tests.console.console_process import PASSWORD, Console
from tests.console.http_requests import log_in, send_request
from tests.support.timeouts import scaled_timeout
from tests.system.plant import CountingUnits
from tests.system.waiting import ROOT, until

pytestmark = pytest.mark.interop


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


@pytest.fixture(scope="module")
def otto(console: Console) -> ApiClient:
    return ApiClient(console, "otto")


def test_tags_are_searched_sorted_and_paginated(otto: ApiClient) -> None:
    everything = until(lambda: otto("GET", "tags").json, "tags")
    result = otto("GET", "tags?find=OVEN+set-point").json
    assert [tag["name"] for tag in result["tags"]] == ["oven/sp"]
    assert result["tags"][0]["high"] == 200
    page = otto("GET", "tags?sort=name&from=1&limit=2").json
    names = sorted(tag["name"] for tag in everything["tags"])
    assert page["count"] == everything["count"] == len(names)
    assert [tag["name"] for tag in page["tags"]] == names[1:3]
    rejected = otto("GET", "tags?limit=many")
    assert (rejected.code, rejected.json["field"]) == (400, "limit")
    assert otto("GET", "tags?only=good").json["expected"] == "faults, writable"


def test_client_subscribes_to_values_as_api_description_specifies(console: Console) -> None:
    anna = ApiClient(console, "anna")
    described = anna("GET", "openapi.json").json
    operation = described["paths"]["/api/v1/live"]["get"]
    received = operation["x-websocket"]["server"]["application/json"]["schema"]["$ref"].rpartition("/")[2]
    assert (
        "Pairs of tag number and value"
        in described["components"]["schemas"][received]["properties"]["v"]["description"]
    )
    token = anna("POST", "tokens", {"name": "follower"}).json["token"]
    assert send_request(console.url, "GET", "api/v1/live", token=token).code == 426
    tags = send_request(console.url, "GET", "api/v1/tags?find=oven/count", token=token).json
    [tag] = tags["tags"]
    address = f"{console.url.replace('http', 'ws')}/api/v1/live"
    with connect(address, additional_headers={"Authorization": f"Bearer {token}"}) as socket:
        socket.send(json.dumps({"catalogue": tags["catalogue"], "tags": [tag["number"]]}))
        messages = (json.loads(socket.recv(scaled_timeout(10))) for _ in range(100))
        first, second = islice((message["v"] for message in messages if message.get("v")), 2)
    assert first[0] == second[0] == tag["number"]
    assert tag["value"] <= first[1] < second[1]


def test_journal_reports_contents_and_backlog_per_uplink(otto: ApiClient) -> None:
    def journal_with_backlog() -> dict[str, Any]:
        journal: dict[str, Any] = otto("GET", "journal").json
        records = [segment["records"] for lane in journal["lanes"] for segment in lane["segments"]]
        return journal if journal["uplinks"][0]["batches"] > 2 and sum(records) > 2 else {}

    journal = until(journal_with_backlog, "a backlog on disk")
    assert [uplink["name"] for uplink in journal["uplinks"]] == ["cloud"]
    assert journal["uplinks"][0]["oldest_s"] is not None
    assert journal["history"]["keep_s"] == 86_400
    lanes = {lane["name"]: lane for lane in journal["lanes"]}
    assert lanes["normal"]["segments"][-1]["records"] > 2
    assert lanes["alarm"]["segments"][-1]["records"] == 0
    assert not lanes["normal"]["segments"][-1]["is_complete"]
    waiting = [cursor for lane in lanes.values() for cursor in lane["cursors"] if cursor["waiting_bytes"]]
    assert waiting
    path = "journal/values?tag=oven/count&limit=2"
    first = until(lambda: (page := otto("GET", path).json)["after"] and page, "more than a page")
    assert first["rows"][0]["n"] < first["rows"][1]["n"]
    next_page = "&".join(f"{name}={first[name]}" for name in ("from", "to", "after"))
    second = otto("GET", f"{path}&{next_page}").json
    assert second["rows"][0]["n"] > first["rows"][1]["n"]


def test_metrics_are_available_for_prometheus_and_as_json(console: Console) -> None:
    anna = ApiClient(console, "anna")
    token = anna("POST", "tokens", {"name": "prometheus"}).json["token"]
    [example] = re.findall(
        r"```yaml\n(scrape_configs:.*?)```", (ROOT / "docs/start/console.md").read_text(), re.DOTALL
    )
    [job] = yaml.safe_load(example)["scrape_configs"]
    assert job["authorization"].get("type", "Bearer") == "Bearer"  # the default of Prometheus
    text = send_request(console.url, "GET", job["metrics_path"].removeprefix("/"), token=token)
    assert text.headers["content-type"].startswith("text/plain")
    assert b'gateway_link_state{link="plc",state="up"} 1.0' in text.body
    metrics = {
        metric["name"]: metric
        for metric in send_request(console.url, "GET", "api/v1/metrics.json", token=token).json
    }
    samples = {
        tuple(sample["labels"].values()): sample["value"]
        for sample in metrics["gateway_link_state"]["samples"]
    }
    assert samples["plc", "up"] == 1
    assert send_request(console.url, "GET", "api/v1/metrics").code == 401


def test_command_is_executed_once_and_records_its_issuer(otto: ApiClient, plant: CountingUnits) -> None:
    before = len(plant.writes)
    for _ in range(2):  # a browser retries if it loses the response
        done = otto("POST", "commands/oven/sp", {"value": 77, "id": "once"})
        assert (done.code, done.json["outcome"], done.json["value"]) == (200, "verified", 77)
    assert plant.writes[before:] == [(1, 100, 77)]
    assert otto("GET", "commands/once").json["outcome"] == "verified"
    newest = otto("GET", "changes?tag=oven/sp").json["changes"][0]
    assert (newest["by"], newest["value"], newest["outcome"]) == ("otto", 77, "verified")


def test_a_command_has_the_keys_of_every_other_route(otto: ApiClient, plant: CountingUnits) -> None:
    before = len(plant.writes)
    for body, code, reason in (
        ({"value": 71, "op": "pulse", "duration": 0.5}, 409, "found the operation pulse"),
        ({"v": 71, "t": "now", "ttl": 5}, 400, "expected milliseconds since 1970"),
        ({"v": 71, "t": time.time() * 1000 - 60_000, "ttl": 5}, 409, "the maximum age is 5"),
        ({"value": 71, "operation": "pulse"}, 400, "unknown key 'operation', expected 'op'"),
        ({"v": 71, "value": 72}, 400, "value and v that differ"),
        ({"v": 71, "op": "set", "pulse": True}, 400, "pulse and op that differ"),
        ({"v": 71, "duration_ms": 500}, 400, "unknown key 'duration_ms'"),
        ({}, 400, "value: found nothing"),
    ):
        response = otto("POST", "commands/oven/sp", body)
        assert (response.code, reason in response.json["detail"]) == (code, True), response.json
    assert otto("POST", "commands/oven/sp", {"v": 71, "ttl": 1e-6}).json["outcome"] == "expired"
    for body in ({"v": 73, "ttl": 600}, {"value": 74, "t": "2026-03-01T12:00Z", "comment": "shift 2"}):
        assert otto("POST", "commands/oven/sp", body).code == 200
    for own_time in (time.time_ns(), {"seconds": 5}):
        assert otto("POST", "commands/oven/sp", {"value": 75, "t": own_time}).code == 200
    assert plant.writes[before:] == [(1, 100, 73), (1, 100, 74), (1, 100, 75), (1, 100, 75)]


@pytest.mark.parametrize(
    ("method", "path", "body", "key"),
    [
        ("POST", "tokens", {"name": "mes", "devices": ["oven"]}, "devices"),
        ("POST", "users", {"name": "mes", "role": "viewer", "password": PASSWORD, "days": 1}, "days"),
        ("PATCH", "users/otto", {"role": "operator", "match": "oven/*"}, "match"),
        ("POST", "config/edits", {"operations": [], "dry-run": True}, "dry-run"),
        ("POST", "restore", {"configurationOnly": True}, "configurationOnly"),
    ],
)
def test_a_key_that_may_be_a_restriction_is_not_dropped(
    console: Console, method: str, path: str, body: object, key: str
) -> None:
    response = ApiClient(console, "anna")(method, path, body)
    assert (response.code, response.json["field"]) == (400, key)


def test_another_unknown_key_gives_a_warning(console: Console) -> None:
    token = ApiClient(console, "anna")("POST", "tokens", {"name": "editor", "role": "engineer"}).json["token"]
    body = json.dumps({"operations": [], "dry_run": True, "effect": False, "ticket": 7}).encode()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    with urlopen(Request(f"{console.url}/api/v1/config/edits", body, headers)) as response:
        assert response.headers["Warning"] == '299 - "unknown keys were ignored: ticket"'


def test_write_based_on_outdated_value_is_rejected(otto: ApiClient, plant: CountingUnits) -> None:
    assert otto("POST", "commands/oven/sp", {"value": 50}).code == 200  # not read again before the next scan
    before = len(plant.writes)
    late = otto("POST", "commands/oven/sp", {"value": 60, "was": 10})
    assert (late.code, late.json["found"], late.json["expected"]) == (409, "50", "10")
    assert len(plant.writes) == before


@pytest.mark.parametrize("span", ["10s", "1h", "400d", "20000d"])
def test_a_chart_is_small_whatever_its_span(otto: ApiClient, span: str) -> None:
    tags = "&".join(f"tag=oven/{tag}" for tag in ("count", "sp", "x", "y", "z"))
    assert len(otto("GET", f"history?{tags}&from=-{span}&points=2000").body) < 60_000


def test_device_is_read_on_demand(otto: ApiClient) -> None:
    result = otto("POST", "devices/oven/read").json
    assert (result["outcome"], result["reason"]) == ("answered", "")
    assert otto("POST", "devices/nothing/read").code == 404


def test_devices_are_listed_with_their_links(otto: ApiClient) -> None:
    links = {entry["device"]["name"]: entry["link"] for entry in otto("GET", "devices").json["devices"]}
    assert links["oven"] == "plc"


def test_link_to_the_previous_page_of_tags_keeps_the_filter_and_the_order(otto: ApiClient) -> None:
    page = otto.page("/tags?device=oven&sort=name&from=1").body.decode()
    assert 'href="tags?device=oven&amp;sort=name&amp;from=0"' in page


def test_csv_exports_use_plant_time_and_preserve_text(otto: ApiClient, console: Console) -> None:
    lines = otto("GET", "history.csv?tag=oven/sp&from=-1m&limit=2").body.decode("utf-8-sig").splitlines()
    assert lines[0] == "time,tag,value,text,unit,quality"
    assert any(line.endswith(f"{OFFSET},oven/sp,50,,°C,good") for line in lines[1:])
    assert otto("GET", "history.csv?tag=nonsense").code == 400
    deeds = console.client("erik")("GET", "audit.csv?find=otto+oven/sp").body.decode().splitlines()
    assert deeds[1].split(",")[0].endswith(OFFSET)


def test_csv_of_spans_has_the_requested_functions(otto: ApiClient) -> None:
    text = otto("GET", "history.csv?tag=oven/sp&from=-1h&every=1h&with=delta,max").body.decode("utf-8-sig")
    titles, *_, last = text.splitlines()
    assert titles == "time,tag,min,max,mean,last,unit,good,delta,quality,reason"
    assert float(last.split(",")[8]) >= 0


def test_substitution_records_its_user(otto: ApiClient, console: Console) -> None:
    """The corresponding page is tested in `test_dialogs.py`."""
    path, body = "interventions/oven/odd", {"do": "substitute", "value": 4711, "why": "out", "for": "1h"}
    assert console.client("vera")("PUT", path, body).code == 403
    assert otto("PUT", path, body).code == 200
    try:
        [intervention] = otto("GET", "interventions").json["interventions"]
        assert (intervention["tag"], intervention["by"], intervention["value"]) == ("oven/odd", "otto", 4711)
    finally:
        assert otto("DELETE", path).code == 200
    assert otto("GET", "interventions").json["interventions"] == []
    actions = [
        (change["by"], change["did"])
        for change in otto("GET", "changes?tag=oven/odd&limit=2").json["changes"]
    ]
    assert actions == [("otto", "released from substituted"), ("otto", "substituted")]


def test_pages_show_log_and_audit_records(otto: ApiClient, console: Console) -> None:
    assert otto("POST", "commands/oven/sp", {"value": 41}).code == 200
    secret = log_in(console.url, "erik", PASSWORD)

    def cells(path: str) -> list[str]:
        """Return the cells of the newest row."""
        body = send_request(console.url, "GET", path, token=secret).body.decode()
        first = body.partition("<tbody>")[2].partition("</tr>")[0]
        return [re.sub("<.*?>", "", cell) for cell in re.findall(r"<t[dh].*?>(.*?)</t[dh]>", first)]

    assert cells("system/audit?find=otto+oven/sp")[1:] == ["otto", "verified", "oven/sp = 41"]
    time, level, line = cells("system/logs?find=gateway+runs")
    assert time.endswith(OFFSET)
    assert (level, "gateway runs" in line) == ("info", True)


def test_overview_shows_system_resources_and_about_page_shows_versions(console: Console) -> None:
    secret = log_in(console.url, "vera", PASSWORD)

    def figures(path: str) -> dict[str, str]:
        body = send_request(console.url, "GET", path, token=secret).body.decode()
        pairs = re.findall(r"<dt>(.*?)</dt><dd[^>]*>(.*?)</dd>", body)
        return {re.sub("<.*?>", "", name): re.sub("<.*?>", "", text) for name, text in pairs}

    now = figures("")
    for name, form in (("CPU", r"\d+ %"), ("Memory", r"\d+ % of .*B"), ("Disk", r"\d+ % .* free"),
                       ("Clock", ".*synchronised"), ("Uplink backlog", r"\d+.*"),
                       ("Active alarms", r"\d+")):  # fmt: skip
        assert re.fullmatch(form, now[name]), now
    about = console.client("vera")("GET", "about").json
    assert figures("system/about")["Edge Gateway"] == about["version"]
    licences = {component["name"].lower(): component["licence"] for component in about["components"]}
    assert "BSD" in licences["msgspec"]


def test_machine_reports_cpu_memory_and_disk_usage(otto: ApiClient) -> None:
    machine = otto("GET", "machine").json
    assert 0 <= machine["busy_percent"] <= 100
    assert 0 < machine["memory_used_bytes"] < machine["memory_bytes"]
    assert 0 < machine["disk_free_bytes"] < machine["disk_bytes"]
