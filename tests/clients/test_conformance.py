"""One list of cases, run by each SDK against a real gateway: clients/conformance."""

from __future__ import annotations

import json
import re
import sys
from pathlib import Path
from typing import Any, Final

import pytest

from tests.clients.programs import CLIENTS, build, cargo, first_program, node, run
from tests.cluster.storage.storage_process import Storage

pytestmark = pytest.mark.kills

CONFORMANCE: Final = CLIENTS / "conformance"
CASES, TAGS = (
    [case["name"] for case in json.loads((CONFORMANCE / name).read_text())["cases"]]
    for name in ("cases.json", "tags.json")
)
COMPILED: Final = [pytest.mark.long, pytest.mark.timeout(1800)]
LANGUAGES: Final = (
    *("python", "javascript"),
    *(pytest.param(language, marks=COMPILED) for language in ("go", "rust")),
)


def runner(language: str, folder: Path) -> list[str | Path]:
    """As a command. `folder`: for what has to be compiled."""
    if language == "python":
        return [sys.executable, CONFORMANCE / "run.py"]
    if language == "javascript":
        return [node(), CONFORMANCE / "run.mjs"]
    if language == "rust":
        return [cargo("build", "--example", "conformance") / "examples/conformance"]
    build("go", "build", "-o", folder / "conformance", "./conformance", cwd=CLIENTS / "go")
    return [folder / "conformance"]


def credentials(storage: Storage) -> list[str]:
    """Options of a runner."""
    name, secret = storage.credentials()
    return ["--application", name, "--secret", secret]


def results(output: str) -> list[dict[str, Any]]:
    """What a runner said of each case."""
    return [json.loads(line) for line in output.splitlines() if line.startswith("{")]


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
