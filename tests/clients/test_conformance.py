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
def test_an_sdk_does_what_the_cases_say(storage: Storage, language: str, tmp_path: Path) -> None:
    command = [*runner(language, tmp_path), *credentials(storage)]
    found = results(run(*command, "--list", CONFORMANCE / "cases.json", storage.address))
    found += results(run(*command, "--list", CONFORMANCE / "tags.json", storage.address))
    assert found == [{"case": name, "fault": ""} for name in (*CASES, *TAGS)]


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_first_program_of_the_manual_runs(storage: Storage, language: str, tmp_path: Path) -> None:
    said = run(*first_program(language, storage, tmp_path)).splitlines()
    assert said[0] == "speed=42"
    assert re.match(r"recipes/7 .*line.*3", said[1])
    assert said[-1] == "there is no key recipes/8"
