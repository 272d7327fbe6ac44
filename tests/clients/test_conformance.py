"""One list of cases, run by each SDK against a real gateway: clients/conformance."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.clients.programs import first_program, run
from tests.clients.sdk_rig import CASES, CONFORMANCE, LANGUAGES, TAGS, credentials, results, runner
from tests.cluster.storage.storage_process import Storage

pytestmark = pytest.mark.kills


@pytest.mark.parametrize("language", LANGUAGES)
def test_sdk_passes_the_conformance_cases(storage: Storage, language: str, tmp_path: Path) -> None:
    command = [*runner(language, tmp_path), *credentials(storage)]
    outcomes = results(run(*command, "--list", CONFORMANCE / "cases.json", storage.address))
    outcomes += results(run(*command, "--list", CONFORMANCE / "tags.json", storage.address))
    assert outcomes == [{"case": name, "fault": ""} for name in (*CASES, *TAGS)]


@pytest.mark.parametrize("language", LANGUAGES)
def test_first_readme_example_runs(storage: Storage, language: str, tmp_path: Path) -> None:
    lines = run(*first_program(language, storage, tmp_path)).splitlines()
    assert lines[0] == "speed=42"
    assert re.match(r"recipes/7 .*line.*3", lines[1])
    assert lines[-1] == "key recipes/8 not found"
