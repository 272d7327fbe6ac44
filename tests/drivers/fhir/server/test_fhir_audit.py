"""The document audit log as AuditEvents: validity, paging, and access through the server and the command
line.
"""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.fhir.server.audit_events import audit_event, read_page
from drivers.fhir.validation import validate
from gateway.cli.main import cli
from tests.drivers.fhir.server.fhir_callers import serving

LINES = [
    {
        "did": "received",
        "id": "1/2",
        "source": "his",
        "sender": "10.0.3.7",
        "label": "ADT^A01 C1",
        "type": "hl7v2",
    },
    {"did": "delivered", "id": "1/2", "destination": "emr"},
    {"did": "refused", "id": "1/3", "destination": "emr", "reason": "the server answers 422"},
    {"did": "read", "source": "api", "by": "emr at 10.0.3.9", "resources": ["Patient/p1"]},
    {
        "did": "search",
        "source": "api",
        "by": "emr at 10.0.3.9",
        "resources": ["Patient/p1"],
        "places": ["name"],
    },
    {"did": "search", "source": "pacs", "by": "CT1 at 10.0.3.8", "places": ["PatientID"]},
    {
        "did": "show",
        "by": "anna",
        "ids": ["1/2"],
        "destination": "",
        "outcome": "done",
        "why": "asked by a nurse",
    },
    {"did": "confirm", "by": "anna", "device": "monitor-3"},
    {"did": "started", "id": "1/1"},
]


def line(number: int, record: dict) -> bytes:
    return json.dumps({"time": f"2026-05-01T08:00:{number // 2:02}.000Z", **record}).encode()


@pytest.fixture
def state(tmp_path: Path) -> Path:
    folder = tmp_path / "state" / "audit"
    folder.mkdir(parents=True)
    (folder / "traffic-000001.jsonl").write_bytes(
        b"".join(line(*numbered) + b"\n" for numbered in enumerate(LINES))
    )
    return tmp_path / "state"


AT_TERMINALS = [
    {"did": "send", "by": "terminal:anna", "destination": "10.0.3.20:2575", "label": "ORM^O01 C1"},
    {"did": "look", "by": "terminal:anna", "ids": ["1/3"], "reason": "what a server said when it refused it"},
    {
        "did": "read",
        "by": "terminal:anna",
        "destination": "https://fhir.example/r4",
        "resources": ["Patient/1"],
    },
    {"did": "search", "by": "terminal:anna", "destination": "10.0.3.9:104", "places": ["PatientID"]},
]


@pytest.mark.parametrize("record", [*LINES, *AT_TERMINALS], ids=lambda record: record["did"])
def test_each_line_is_a_valid_event(record: dict) -> None:
    event = audit_event(line(1, record))
    findings = validate(json.dumps(event).encode()).findings
    assert not [finding for finding in findings if not finding.is_warning], findings
    assert record.get("by", "").partition(" at ")[0] in {agent["name"] for agent in event["agent"]} | {""}


@pytest.mark.parametrize("count", [1, 2, 3, 50])
def test_pages_have_every_line_once(state: Path, count: int) -> None:
    query, seen = f"date=ge2026-05-01&_count={count}", []
    while query:
        page = read_page(state, query, 0)
        seen += [event["id"] for event in page.events]
        query = page.following
    assert seen == [audit_event(line(*numbered))["id"] for numbered in enumerate(LINES)]


@pytest.mark.parametrize(
    ("query", "count"),
    [("date=2026-05-01", 9), ("date=lt2026-05-01", 0),
     ("date=ge2026-05-01T08:00:01Z&date=lt2026-05-01T08:00:02Z", 2), ("date=gt2026-05-01T08:00:03Z", 1),
     ("", 0)],
)  # fmt: skip
def test_times(state: Path, query: str, count: int) -> None:
    assert len(read_page(state, query, 1_800_000_000 * 10**9).events) == count


@pytest.mark.parametrize("query", ["agent=x", "date=x", "_page=x", "_page=WzEsMl0", "_count=x"])
def test_invalid_queries_are_rejected(state: Path, query: str) -> None:
    with pytest.raises(ValueError, match=r"found an invalid|cannot be"):
        read_page(state, query, 0)


def test_server_shows_audit_events_to_authorised_clients(state: Path, tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(tmp_path) as site:
            query = "AuditEvent?date=2026-05-01&_count=5"
            assert (await site.request("GET", query, bearer="system/Patient.*")).status == 403
            response = await site.request("GET", query, bearer="system/AuditEvent.s")
            assert len(response.ids) == 5
            assert not [finding for finding in validate(response.body).findings if not finding.is_warning]
            assert site.intake.audit == [("search", "emr at 127.0.0.1", ("AuditEvent",))]
            assert (await site.request("GET", "AuditEvent?agent=x")).status == 400

    asyncio.run(work())


def test_audit_command(state: Path) -> None:
    arguments = ["fhir", "audit", "--state", str(state), "--from", "2026-05-01T08:00:02Z"]
    result = CliRunner().invoke(cli, arguments, catch_exceptions=False)
    assert len(result.output.splitlines()) == len(LINES) - 4
