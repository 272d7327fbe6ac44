"""After a week of a hospital, HAPI's JPA server gives applications the right answers. See `week.py`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from drivers.fhir.patient_types import PATIENT_TYPES
from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.validation.map_rig import errors_in
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import require_data
from tests.system.hospital.feed_replay import replay
from tests.system.hospital.hapi import hapi_server
from tests.system.hospital.week import DECLARED, QUESTIONS, WEEK


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.never_repeated
def test_the_questions_about_a_week_have_the_right_answers(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    require_data(US_CORE)
    messages, types = ["\r".join([*lines, ""]) for lines in WEEK], ("Patient", *PATIENT_TYPES)
    with hapi_server(tmp_path) as server:
        replay(tmp_path / "first", messages, server.port, DECLARED)
        stored = server.read(types)
        answers = {item.search: sorted(map(item.read, server.search(item.search))) for item in QUESTIONS}
        replay(tmp_path / "second", messages, server.port, DECLARED)
        repeated = server.read(types)
    folder = tmp_path / "resources"
    folder.mkdir()
    files = {
        folder / f"{path.replace('/', '-')}.json": json.dumps(item).encode() for path, item in stored.items()
    }
    for file, data in files.items():
        file.write_bytes(data)
    assert answers == {item.search: item.answers for item in QUESTIONS}
    assert [error for data in files.values() for error in errors_in(data)] == []
    assert {error for verdict in validate_files(folder, files) for error in verdict.errors} == set()
    assert repeated == stored  # including each version number
