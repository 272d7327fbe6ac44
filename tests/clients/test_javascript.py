"""The JavaScript SDK without a gateway: golden bytes and TypeScript declarations."""

from __future__ import annotations

import json

import pytest

from tests.clients.golden import FILE
from tests.clients.programs import CLIENTS, node, run

FOLDER = CLIENTS / "javascript"


@pytest.mark.integration
def test_sdk_reads_and_writes_the_golden_bytes() -> None:
    results = [json.loads(line) for line in run(node(), FOLDER / "test/golden.mjs").splitlines()]
    assert results == [{"name": golden["name"], "fault": ""} for golden in json.loads(FILE.read_text())]


@pytest.mark.integration
def test_malformed_message_pack_is_rejected() -> None:
    run(node(), FOLDER / "test/malformed.mjs")


@pytest.mark.integration
def test_typescript_programs_pass_type_checking() -> None:
    run(node(), FOLDER / "node_modules/typescript/bin/tsc", "-p", FOLDER / "test/tsconfig.json")
