"""A simulated hospital's messages reach HAPI's JPA server whole, and a second pass changes nothing."""

from __future__ import annotations

import json
from collections import Counter
from pathlib import Path

import pytest

from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.validation.map_rig import errors_in
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import SHARED, require_data
from tests.system.hospital.feed_replay import replay
from tests.system.hospital.hapi import hapi_server

MESSAGES = SHARED / "corpora" / "medical" / "simulated-hospital" / "messages.txt"


def count_in(messages: list[str]) -> dict[str, int]:
    """Count what the messages state, without the gateway's parser.

    No patient has two lists, and no order two reports.
    """
    names = Counter(
        ("MDM" in message.partition("\r")[0], line[:3])
        for message in messages
        for line in message.split("\r")
    )
    return {
        "AllergyIntolerance": names[False, "AL1"],
        "Condition": names[False, "DG1"],
        "DiagnosticReport": names[False, "OBR"],
        "Observation": names[False, "OBX"],
        "DocumentReference": names[True, "TXA"],
    }


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.never_repeated
def test_a_day_arrives_whole_and_only_once(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    require_data(MESSAGES, US_CORE)
    messages = [text.strip() + "\r" for text in MESSAGES.read_bytes().decode().split("\n") if text.strip()]
    expected = count_in(messages)
    types = (*expected, "Patient", "Encounter", "ServiceRequest", "Specimen")
    with hapi_server(tmp_path) as server:
        replay(tmp_path / "first", messages, server.port)
        stored = server.read(types)
        replay(tmp_path / "second", messages, server.port)
        repeated = server.read(types)
    folder = tmp_path / "resources"
    folder.mkdir()
    files = {
        folder / f"{path.replace('/', '-')}.json": json.dumps(item).encode() for path, item in stored.items()
    }
    for file, data in files.items():
        file.write_bytes(data)
    counts = Counter(resource["resourceType"] for resource in stored.values())
    print(f"{len(messages)} messages: {dict(counts)}")
    assert {type_: counts[type_] for type_ in expected} == expected
    assert repeated == stored  # including each version number
    assert [error for data in files.values() for error in errors_in(data)] == []
    assert {error for verdict in validate_files(folder, files) for error in verdict.errors} == set()
