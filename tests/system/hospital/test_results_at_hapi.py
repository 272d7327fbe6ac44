"""After a laboratory's week, HAPI's JPA server has the results that `result_model.py` gives."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from drivers.fhir.rest import index_lag
from script.releases import PREVIOUS_RELEASE
from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.rest.fhir_servers import destination, outgoing
from tests.drivers.fhir.updates.feed_messages import feed as transaction
from tests.drivers.fhir.updates.timed_results import pulses
from tests.drivers.fhir.validation.map_rig import errors_in
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import require_data
from tests.support.release import unpack_release
from tests.system.hospital.feed_replay import replay
from tests.system.hospital.hapi import hapi_server
from tests.system.hospital.harness import PROGRAM
from tests.system.hospital.result_chart import arrivals, read_chart
from tests.system.hospital.result_model import MERGE, Laboratory, chart, hl7

TYPES = ("Patient", "ServiceRequest", "DiagnosticReport", "Observation")
NEW_WEEK, CONTINUED_WEEK = range(7), range(7, 14)  # a patient for each day


def feed(days):
    """Return the texts of each seed's messages."""
    return ["\r".join([*hl7(message, person=seed, day=seed), ""]) for seed in days for message in days[seed]]


def before_upgrade(messages):
    """Return each order with the first version of its report, unless that follows the merge."""
    merged = min((item.sent for item in messages if item.status == MERGE), default=messages[-1].sent)
    orders = {item.order: [other for other in messages if other.order == item.order][:2] for item in messages}
    return [item for item in messages if item in orders[item.order] and item.sent < merged]


def play_weeks(folder, server):
    """Send one week out of order, and another on top of what the previous release has written."""
    sent = {seed: Laboratory(seed).messages for seed in (*NEW_WEEK, *CONTINUED_WEEK)}
    earlier = {seed: before_upgrade(sent[seed]) for seed in CONTINUED_WEEK}
    arrived = {seed: [*arrivals(sent[seed], seed)][-1] for seed in NEW_WEEK}
    arrived |= {seed: [item for item in sent[seed] if item not in earlier[seed]] for seed in CONTINUED_WEEK}
    release = unpack_release(folder / "release", PREVIOUS_RELEASE)
    options = {"env": {"PYTHONPATH": str(release)}, "program": ("-c", PROGRAM)}
    replay(folder / "earlier", feed(earlier), server.port, (), **options)
    replay(folder / "first", feed(arrived), server.port, ())
    stored, expected = server.read(TYPES), sorted(item for seed in sent for item in chart(sent[seed]))
    assert read_chart(stored) == expected
    replay(folder / "second", feed(sent), server.port, ())
    repeated = server.read(TYPES)
    assert (read_chart(repeated), repeated.keys()) == (expected, stored.keys())
    return repeated


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.never_repeated
def test_a_week_of_results_equals_the_model(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    require_data(US_CORE)
    with hapi_server(tmp_path) as server:
        stored = play_weeks(tmp_path, server)
    (folder := tmp_path / "resources").mkdir()
    files = {
        folder / f"{number}.json": json.dumps(item).encode() for number, item in enumerate(stored.values())
    }
    for file, data in files.items():
        file.write_bytes(data)
    assert [error for data in files.values() for error in errors_in(data)] == []
    assert {error for verdict in validate_files(folder, files) for error in verdict.errors} == set()


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.never_repeated
def test_the_search_by_date_finds_the_readings_of_a_merged_patient(tmp_path: Path, monkeypatch) -> None:
    if missing():
        pytest.skip(missing())
    monkeypatch.setattr(index_lag, "PAUSE_S", 0)  # so each message is also checked for unseen versions
    times = ["202002020755", "20200202075610-0500", "20200202075720.1234+0000", "20200201"]

    async def send(port):
        async with destination(port, timeout="60s") as client:
            client.set_state_dir(tmp_path)
            for order in ("012", "021", "120"):
                old, new = f"A{order}^^^HOSP", f"B{order}^^^HOSP"
                merge = transaction("A40", f"MRG|{old}", patient=new, at=1)
                messages = pulses(old, 0, times), merge, pulses(new, 2, times)
                sent = [messages[int(number)] for number in order]
                for number, item in enumerate(sent * 2):
                    assert await client.send(outgoing(item, int(f"{order}{number}"))) is None

    with hapi_server(tmp_path) as server:
        asyncio.run(send(server.port))
        results = server.read(["Observation"]).values()
    valid = [item for item in results if item["status"] != "entered-in-error"]
    assert (
        len({(item["subject"]["reference"], item["effectiveDateTime"]) for item in valid}) == len(valid) == 12
    )
    assert not any("note" in item for item in valid)
