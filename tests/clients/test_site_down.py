"""No SDK retries a transaction that is rejected because another site is down."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any, Final

import pytest

from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.core.errors import GatewayError
from tests.clients.programs import run
from tests.clients.sdk_rig import LANGUAGES, results, runner
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.objects.site import members

pytestmark = pytest.mark.integration

TRANSACT: Final = {
    "do": "transact",
    "with": {"conditions": [], "then": [{"key": "BASE/a", "value": "1"}], "otherwise": []},
}
CASES: Final = [
    {"name": "rejected", "steps": [{**TRANSACT, "fails": "unavailable", "field": "site"}]},
    {"name": "retried for another reason", "steps": [{**TRANSACT, "gives": True}]},
]


@pytest.mark.parametrize("language", LANGUAGES)
@in_loop
async def test_transaction_is_not_retried_while_another_site_is_down(
    language: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each error is raised once, so a retry of the first transaction would succeed."""
    errors = [GatewayError("nothing was written: south does not respond"), GatewayError("no leader")]
    execute = StorageService._execute

    async def reject(*arguments: Any) -> Any:
        if errors:
            raise errors.pop(0)
        return await execute(*arguments)

    monkeypatch.setattr(StorageService, "_execute", reject)
    command, cases = await asyncio.to_thread(runner, language, tmp_path), tmp_path / "cases.json"
    await asyncio.to_thread(cases.write_text, json.dumps({"cases": CASES}))
    async with members(tmp_path) as (member,):
        output = await asyncio.to_thread(run, *command, "--list", cases, f"127.0.0.1:{member.port}")
    assert results(output) == [{"case": case["name"], "fault": ""} for case in CASES]
    assert not errors
