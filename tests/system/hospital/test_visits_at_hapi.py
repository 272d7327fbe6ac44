"""HAPI's JPA server keeps the events of a visit, and finds the patients of a ward."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import require_data
from tests.system.hospital.feed_replay import replay
from tests.system.hospital.hapi import hapi_server
from tests.system.hospital.visit_model import Event, Sender, expected_visit, lines, read_visit

MESSAGES = [
    Event(720, "A01", 700, "ED"),
    Event(740, "A03", 730, "ED"),
    Event(760, "A01", 750, "ICU"),
    Event(780, "A02", 775, "W1^3"),
    Event(800, "A02", 760, "CT"),
    Event(820, "A02", 820, "W2"),
    Event(840, "A12", None, "W1^3"),
]


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.never_repeated
def test_a_visit_whose_last_messages_come_first(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    require_data(US_CORE)
    texts = ["\r".join([*lines(message, Sender()), ""]) for message in reversed(MESSAGES)]
    with hapi_server(tmp_path) as server:
        replay(tmp_path / "first", texts, server.port)
        stored = server.read(("Encounter", "Location"))
        wards = {
            ward: len([*server.search(f"Encounter?location.identifier={ward}")]) for ward in ("W1", "ICU")
        }
        replay(tmp_path / "second", texts, server.port)
        repeated = server.read(("Encounter", "Location"))
    (visit,) = [item for item in stored.values() if item["resourceType"] == "Encounter"]
    assert read_visit(visit) == expected_visit([e._replace(bed=e.bed.replace("^", " ")) for e in MESSAGES])
    assert (wards, repeated) == ({"W1": 1, "ICU": 0}, stored)
    (folder := tmp_path / "resources").mkdir()
    files = [folder / f"{number}.json" for number in range(len(stored))]
    for file, item in zip(files, stored.values(), strict=True):
        file.write_text(json.dumps(item))
    assert {error for verdict in validate_files(folder, files) for error in verdict.errors} == set()
