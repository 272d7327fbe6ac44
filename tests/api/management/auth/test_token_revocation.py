"""A token never outlives its owner, and never has a higher role."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.aio.clock import SystemClock
from gateway.api.management.auth.tokens import Tokens
from gateway.api.users import passwords
from gateway.api.users.store import Role, UserStore
from gateway.cli.user import user
from tests.api.management.management_rig import PASSWORD, AccessRig


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[AccessRig]:
    monkeypatch.setattr(passwords, "MEMORY_KIB", 8)
    for name in ("anna", "bert"):
        UserStore(tmp_path).add(name, Role.ADMINISTRATOR, PASSWORD)
    rig = AccessRig(tmp_path)
    yield rig
    rig.access.close()


@pytest.mark.parametrize("by_terminal", [False, True])
@pytest.mark.parametrize("is_removed", [False, True])
def test_tokens_are_revoked_when_the_owner_is_removed_or_demoted(
    gate: AccessRig, tmp_path: Path, by_terminal, is_removed
) -> None:
    released = Tokens(SystemClock(), tmp_path)  # earlier releases recorded no owner
    tokens = {
        "old": released.add("old", Role.ADMINISTRATOR, by="bert", ends_ns=None),
        "old-child": released.add("old-child", Role.ENGINEER, by="old", ends_ns=None),
        "other": released.add("other", Role.ADMINISTRATOR, by="anna", ends_ns=None),
    }
    assert '"owner"' not in (tmp_path / "tokens.json").read_text()

    async def create(name: str, role: str, credential: str) -> None:
        _, body = await gate.request("POST /tokens", {"name": name, "role": role}, credential=credential)
        tokens[name] = body["token"]

    async def main() -> None:
        anna, bert = await gate.log_in("anna"), await gate.log_in("bert")
        await create("parent", "administrator", bert)
        await create("child", "administrator", tokens["parent"])
        await create("wall", "viewer", bert)
        await gate.request("DELETE /tokens/parent", credential=bert)
        if by_terminal:
            arguments = ["remove", "bert"] if is_removed else ["role", "bert", "operator"]
            result = await asyncio.to_thread(CliRunner().invoke, user, [*arguments, "--state", str(tmp_path)])
            assert "revoked the token child" in result.output, result.exception
        elif is_removed:
            await gate.request("DELETE /users/bert", credential=anna)
        else:
            await gate.request("PATCH /users/bert", {"role": "operator"}, credential=anna)
        if is_removed:
            UserStore(tmp_path).add("bert", Role.ADMINISTRATOR)
        else:
            UserStore(tmp_path).set_role("bert", Role.ADMINISTRATOR)
        callers = [await gate.access.caller(text, f"10.0.{i}.1") for i, text in enumerate(tokens.values())]
        valid = {caller.name for caller in callers if caller.role is not None}
        assert valid == ({"other"} if is_removed else {"other", "wall"})
        UserStore(tmp_path).set_role("anna", Role.OPERATOR)  # as an OpenID login does
        assert (await gate.access.caller(tokens["other"], "10.0.0.7")).role is Role.OPERATOR

    asyncio.run(main())
