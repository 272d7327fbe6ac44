"""Audit records reach journald as entries with fields, without secrets, forged lines or floods."""

from __future__ import annotations

import asyncio
import errno
import logging
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.aio.host import journald
from gateway.aio.host.logs import extra_fields, format_message
from gateway.api.users import passwords
from gateway.api.users.store import Role, UserStore
from gateway.core.command import Outcome
from gateway.core.errors import StorageError
from gateway.core.point import Point, ValueType
from gateway.disk.audit.log_copy import LOGGER, RECORDS_PER_MINUTE_MAX
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.commands.audit import AuditRecord
from gateway.pipeline.translate.commands.command import RejectedCommand, parse_command
from gateway.terminal import access_audit
from tests.aio.host.fake_journald import Journald
from tests.api.management.management_rig import PASSWORD, AccessRig
from tests.disk.faulty import FaultyFileSystem
from tests.support.declared_limits import reaches

TIME = "2026-05-01T12:00:00.000Z"


@pytest.fixture(autouse=True)
def _info(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[AccessRig]:
    monkeypatch.setattr(passwords, "MEMORY_KIB", 8)
    UserStore(tmp_path).add("anna", Role.ADMINISTRATOR, PASSWORD)
    rig = AccessRig(tmp_path)
    yield rig
    rig.access.close()


def logged(caplog: pytest.LogCaptureFixture) -> list[dict[str, Any]]:
    return [extra_fields(record) for record in caplog.records if record.name == LOGGER]


def write(directory: Path, stem: str, *records: dict[str, Any]) -> None:
    with closing(Series(RealFileSystem(), directory, stem)) as series:
        series.write(*[{"time": TIME, **record} for record in records], sync=False)


def test_logins_and_tokens_are_logged_without_secrets(
    gate: AccessRig, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> list[str]:
        await gate.request("POST /session", {"name": "anna", "password": "a wrong one"})
        await gate.request("POST /session", {"name": PASSWORD, "password": "anna"})  # the fields are swapped
        secret = await gate.log_in("anna")
        _, token = await gate.request("POST /tokens", {"name": "report"}, credential=secret)
        return [secret, token["token"], PASSWORD, "a wrong one"]

    secrets = asyncio.run(main())
    assert [(line["audit"], line["by"], line["did"]) for line in logged(caplog)] == [
        ("access-refused", "anna", "log-in"),
        ("access-refused", "(unknown user)", "log-in"),
        ("access", "user:anna", "log-in"),
        ("access", "user:anna", "add-token"),
    ]
    assert [secret for secret in secrets if secret in str(logged(caplog))] == []
    assert gate.access.log.failed_logins == 2


def test_blocked_attempts_count_as_failed_logins(gate: AccessRig) -> None:
    async def main() -> set[int]:
        return {
            (await gate.request("POST /session", {"name": "anna", "password": "x"}))[0] for _ in range(30)
        }

    assert asyncio.run(main()) == {401, 429}
    assert gate.access.log.failed_logins == 30


def test_texts_that_may_name_a_patient_stay_in_the_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    write(tmp_path, "commands", {"target": "oven/sp", "value": 0, "outcome": "verified"})
    write(tmp_path, "refused", {"target": "label/text", "value": "Miller", "reason": "found Miller"})
    write(tmp_path, "refused", {"target": "2 values", "values": [{"value": "Miller"}], "reason": "Miller"})
    write(tmp_path, "alarms", {"by": "anna", "did": "acknowledge", "comment": "Miller woke up"})
    write(tmp_path, "documents", {"by": "anna", "did": "discard", "why": "Miller left", "ids": ["Miller"]})
    write(tmp_path, "traffic", {"label": "Miller"})
    assert logged(caplog)[0] == {"audit": "commands", "target": "oven/sp", "value": 0, "outcome": "verified"}
    assert len(logged(caplog)) == 5
    assert "Miller" not in str(logged(caplog))


@pytest.mark.parametrize("payload", [b'"PIN4712"', b'{"v": "PIN4712"}', b'{"PIN4712": 1}'])
def test_reason_that_quotes_an_invalid_value_stays_in_the_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, payload: bytes
) -> None:
    rejected = parse_command(Point(device="d", tag="n", type=ValueType.FLOAT), payload)
    assert isinstance(rejected, RejectedCommand)
    assert "PIN4712" in rejected.reason
    for value, reason in ((rejected.value, rejected.reason), (0, "below the minimum")):
        record = AuditRecord(
            time=TIME, id="", issuer="a", target="d/n", value=value, outcome=Outcome.REJECTED, reason=reason
        )
        write(tmp_path, "refused", msgspec.to_builtins(record))
    assert [line.get("reason") for line in logged(caplog)] == [None, "below the minimum"]


def test_typed_name_cannot_forge_a_line_or_field(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    write(
        tmp_path, "commands", {"issuer": "x outcome=sent\nMESSAGE=audit\u2028\x1b[1A", "outcome": "rejected"}
    )
    assert logged(caplog)[0]["issuer"].isprintable()
    assert format_message(caplog.records[0]) == (
        r'audit  audit=commands issuer="x outcome=sent\\nMESSAGE=audit\\u2028\\x1b[1A" outcome=rejected'
    )


@reaches("gateway.disk.audit.log_copy.RECORDS_PER_MINUTE_MAX")
def test_flood_is_summarised(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    flood = [{"id": "flood"}] * (RECORDS_PER_MINUTE_MAX + 345)
    write(tmp_path, "refused", *flood, {"time": "2026-05-01T12:01:00.000Z", "id": "later"})
    rest = logged(caplog)[RECORDS_PER_MINUTE_MAX:]
    assert [line.get("omitted") or line["id"] for line in rest] == [1, 10, 100, 345, "later"]
    assert len((tmp_path / "refused-000001.jsonl").read_bytes().splitlines()) == len(flood) + 1


def test_record_that_the_disk_rejects_is_still_logged(caplog: pytest.LogCaptureFixture) -> None:
    disk = FaultyFileSystem()
    disk.write_error = errno.ENOSPC
    with pytest.raises(StorageError):
        Series(disk, Path("/audit"), "access").write({"time": TIME, "did": "log-in"}, sync=True)
    assert logged(caplog) == [{"audit": "access", "did": "log-in", "stored": False}]


def test_command_line_sends_the_records_of_a_service_to_journald(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake = Journald(tmp_path / "journald")
    monkeypatch.setattr(journald, "SOCKET", fake.path)
    monkeypatch.setattr(access_audit, "SERVICE_STATES", tmp_path / "lib")
    monkeypatch.setenv("SUDO_USER", "anna")
    with closing(fake.socket):
        access_audit.write_audit(tmp_path / "experiment", "add-user", "nobody")
        access_audit.write_audit(tmp_path / "lib/edge-gateway", "add-user", "otto")
        entry = fake.entry()
    assert entry["MESSAGE"] == "audit  audit=access-terminal by=terminal:anna did=add-user whom=otto"
    assert (entry["GATEWAY_LOGGER"], entry["GATEWAY_WHOM"]) == (LOGGER, "otto")


@reaches("gateway.disk.audit.series.FILES_MAX")
@pytest.mark.parametrize(("files_kept", "expected"), [(0, 8), (20, 20)])
def test_larger_audit_keeps_more_files_but_a_start_reads_no_more(
    tmp_path: Path, files_kept: int, expected: int
) -> None:
    with closing(Series(RealFileSystem(), tmp_path, "a", file_bytes_max=3)) as series:
        series.files_kept = files_kept
        for number in range(10, 40):
            series.write(number, sync=False)
    assert len(list(tmp_path.iterdir())) == expected
    with closing(Series(RealFileSystem(), tmp_path, "a")) as series:
        assert series.open()[0] == [b"%d" % number for number in range(32, 40)]
