"""Access control without a running gateway: audit, tokens and the first administrator."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.api.users import passwords
from gateway.api.users.setup_code import SetupCode
from gateway.api.users.store import Role, UserStore
from gateway.disk.audit.access import AccessAudit, AccessRecord
from tests.api.management.management_rig import PASSWORD, AccessRig
from tests.disk.faulty import FaultyFileSystem


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[AccessRig]:
    monkeypatch.setattr(passwords, "MEMORY_KIB", 8)
    UserStore(tmp_path).add("anna", Role.ADMINISTRATOR, PASSWORD)
    UserStore(tmp_path).add("otto", Role.OPERATOR, PASSWORD)
    rig = AccessRig(tmp_path)
    yield rig
    rig.access.close()


def test_unwritable_audit_log_is_reported_and_blocks_changes(gate: AccessRig) -> None:
    async def main() -> None:
        gate.disk.write_error = errno.ENOSPC
        secret = await gate.log_in("anna")  # login must still work, so that the problem can be fixed
        assert "cannot be written" in gate.access.log.error
        new = {"name": "eve", "role": "viewer", "password": PASSWORD}
        for route, content in (
            ("POST /users", new),
            ("PATCH /users/otto", {"role": "viewer"}),
            ("DELETE /users/otto", None),
            ("POST /tokens", {"name": "report"}),
            ("POST /session/password", {"old": PASSWORD, "new": "another one"}),
        ):
            code, problem = await gate.request(route, content, credential=secret)
            assert code == 503, route
            assert "actions that cannot be audited are not performed" in problem["detail"]
        _, users = await gate.request("GET /users", credential=secret)
        assert [(user["name"], user["role"]) for user in users] == [
            ("anna", "administrator"),
            ("otto", "operator"),
        ]
        gate.disk.write_error = 0
        assert (await gate.request("POST /users", new, credential=secret))[0] == 201
        assert gate.access.log.error == ""

    asyncio.run(main())


def test_each_change_is_audited_with_user_and_address(gate: AccessRig) -> None:
    async def main() -> None:
        secret = await gate.log_in("anna")
        await gate.request(
            "POST /users", {"name": "eve", "role": "viewer", "password": PASSWORD}, credential=secret
        )
        await gate.request("PATCH /users/eve", {"role": "operator"}, credential=secret)
        await gate.request("DELETE /users/nobody", credential=secret)
        await gate.request("DELETE /session", credential=secret)

    asyncio.run(main())
    assert [(line.did, line.whom) for line in gate.audit_records()] == [
        ("log-in", ""),
        ("add-user", "eve as viewer"),
        ("change-role", "eve to operator"),
        ("remove-user", "nobody"),
        ("log-out", ""),
    ]
    assert {(line.by, line.peer) for line in gate.audit_records()} == {("user:anna", "10.0.0.7")}
    (rejected,) = gate.audit_records("access-refused")
    assert rejected.why_not.startswith("there is no user 'nobody'")


def test_password_guessing_causes_limited_audit_writes(gate: AccessRig) -> None:
    async def main() -> None:
        for _ in range(40):
            await gate.request("POST /session", {"name": "anna", "password": "wrong"}, peer="10.0.0.9")

    asyncio.run(main())
    lines = gate.audit_records("access-refused")
    assert len(lines) < 12
    assert "blocked for" in lines[-1].why_not


def test_wrong_tokens_are_throttled_but_valid_ones_from_the_same_address_are_not(gate: AccessRig) -> None:
    async def main() -> None:
        secret = await gate.log_in("anna")
        _, created = await gate.request("POST /tokens", {"name": "report"}, credential=secret)
        codes = [(await gate.request("GET /session", credential="gwt_wrong"))[0] for _ in range(10)]
        assert codes[0] == 401
        assert codes[-1] == 429
        assert (await gate.request("GET /session", credential=created["token"]))[0] == 200
        assert await gate.log_in("otto")  # logins are not throttled either

    asyncio.run(main())


def test_token_expires_and_is_listed_as_expired(gate: AccessRig, tmp_path: Path) -> None:
    async def main() -> None:
        secret = await gate.log_in("anna")
        _, month = await gate.request("POST /tokens", {"name": "month", "days": 30}, credential=secret)
        _, ever = await gate.request("POST /tokens", {"name": "ever", "days": None}, credential=secret)
        for days, code in ((29.9, 200), (30.1, 401)):
            gate.clock.days = days
            assert (await gate.request("GET /session", credential=month["token"]))[0] == code
            assert (await gate.request("GET /session", credential=ever["token"]))[0] == 200
        _, listed = await gate.request("GET /tokens", credential=secret)
        assert [(token["name"], token["has_ended"]) for token in listed] == [("ever", False), ("month", True)]
        restarted = AccessRig(tmp_path)  # it stays expired after a restart
        restarted.clock.days = 30.1
        assert (await restarted.request("GET /session", credential=month["token"]))[0] == 401
        restarted.access.close()

    asyncio.run(main())


def test_token_has_no_sessions_or_password(gate: AccessRig) -> None:
    async def main() -> None:
        secret = await gate.log_in("anna")
        _, created = await gate.request(
            "POST /tokens", {"name": "anna", "role": "operator"}, credential=secret
        )
        assert (await gate.request("GET /sessions", credential=created["token"])) == (200, [])
        change = {"old": PASSWORD, "new": "another one"}
        assert (await gate.request("POST /session/password", change, credential=created["token"]))[0] == 409
        assert (await gate.access.caller(created["token"], "")).issuer == "token:anna"

    asyncio.run(main())


def test_first_code_creates_only_one_administrator(gate: AccessRig, tmp_path: Path) -> None:
    UserStore(tmp_path).remove("anna")
    code = SetupCode(tmp_path).generate()

    async def main() -> None:
        assert (await gate.request("GET /entry"))[1] == {"has_administrator": False, "has_users": True}
        short = {"code": code, "name": "eve", "password": "short"}
        assert (await gate.request("POST /first-administrator", short))[0] == 400  # the code remains valid
        bodies = [{"code": code, "name": name, "password": PASSWORD} for name in ("eve", "bob")]
        responses = await asyncio.gather(
            *[gate.request("POST /first-administrator", body) for body in bodies]
        )
        assert sorted(code for code, _ in responses) == [200, 409]

    asyncio.run(main())
    assert len(UserStore(tmp_path).accounts()) == 2


def test_rejection_records_do_not_rotate_out_other_audit_records(tmp_path: Path) -> None:
    disk = FaultyFileSystem()
    audit = AccessAudit(disk, tmp_path)
    audit.write(AccessRecord(time="t", by="user:anna", did="add-user", whom="eve"))
    for _ in range(90):
        audit.write(AccessRecord(time="t", by="x", did="log-in", why_not="w" * 100_000))
    names = {path.name.rpartition("-")[0] for path in disk.entries}
    assert names == {"access", "access-refused"}
    assert len(disk.entries) == 1 + 8
