"""The JavaScript SDK without a gateway: golden bytes, and its declarations for TypeScript."""

from __future__ import annotations

import json

import pytest

from tests.clients.golden import FILE
from tests.clients.programs import CLIENTS, node, run

FOLDER = CLIENTS / "javascript"


def test_it_reads_and_writes_the_golden_bytes() -> None:
    found = [json.loads(line) for line in run(node(), FOLDER / "test/golden.mjs").splitlines()]
    assert found == [{"name": one["name"], "fault": ""} for one in json.loads(FILE.read_text())]


def test_malformed_message_pack_is_rejected() -> None:
    run(node(), FOLDER / "test/malformed.mjs")


@pytest.mark.long
def test_programs_in_typescript_are_checked() -> None:
    run(node(), FOLDER / "node_modules/typescript/bin/tsc", "-p", FOLDER / "test/tsconfig.json")
