"""Neither the warning about a failed command nor the audit's copy in the log has a text or a comment."""

from __future__ import annotations

import logging
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from gateway.aio.host.logs import extra_fields
from gateway.core.command import Command, Outcome, RejectionCause
from gateway.core.point import Value
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.bridges.active_route import ActiveRoute, DesiredValue
from gateway.pipeline.commands.audit import Audit, describe_request, encode_request
from gateway.pipeline.commands.failures import REASON_IN_AUDIT, Failures
from gateway.pipeline.commands.interventions import Intervention, Kind

SECRET = "Miller"


def command(value: Value) -> Command:
    return Command(
        id="1", device="d", tag="t", value=value, issuer="hmi", received_ns=0, deadline_monotonic_ns=0
    )


def fail(
    folder: Path, caplog: pytest.LogCaptureFixture, value: Value, reason: str, read_back: Value = None
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the fields of the warning and of the audit's copy."""
    caplog.set_level(logging.INFO)
    result = command(value).result(Outcome.REJECTED, reason, read_back, cause=RejectionCause.VALUE)
    failures = Failures(Mock(monotonic_ns=lambda: 0, wall_ns=lambda: 0))
    failures.record(command(value), result)
    with closing(Audit(RealFileSystem(), folder)) as audit:
        audit.reject(command(value), result, 0)
    assert failures.recent()[0].reason == reason
    assert reason in (folder / "refused-000001.jsonl").read_text()
    warning, copy = map(extra_fields, caplog.records)
    assert SECRET not in f"{warning} {copy}"
    return warning, copy


@pytest.mark.parametrize(
    ("value", "read_back"), [(SECRET, None), (b"Miller", None), (None, None), (1, SECRET)]
)
def test_text_stays_in_the_audit(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, value: Value, read_back: Value
) -> None:
    warning, _ = fail(tmp_path, caplog, value, f"found '{SECRET}'", read_back)
    assert (warning["target"], warning["cause"], warning["reason"]) == ("d/t", "value", REASON_IN_AUDIT)


def test_number_keeps_its_details(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    warning, copy = fail(tmp_path, caplog, 0, "found 0, expected at least 5")
    assert (warning["request"], copy["value"]) == ("0", 0)
    assert warning["reason"] == copy["reason"] == "found 0, expected at least 5"


@pytest.mark.parametrize("kind", [Kind.INHIBITED, Kind.OUT_OF_SERVICE])
@pytest.mark.parametrize("until_ns", [None, 5_123_000_000])
def test_comment_of_an_override_stays_in_the_audit(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, kind: Kind, until_ns: int | None
) -> None:
    def reason(why: str) -> str:
        override = Intervention(tag="d/t", kind=kind, by="anna", why=why, since_ns=0, until_ns=until_ns)
        return f"d/t is {override.describe()}"

    warning, copy = fail(tmp_path, caplog, 3, reason(f"{SECRET} since 2026-05-01T07:00:00Z: bed 4"))
    assert warning["reason"] == copy["reason"] == reason("")


def test_reused_id_does_not_quote_the_earlier_text() -> None:
    assert describe_request(encode_request(command(SECRET))) == "d/t = a text"


@pytest.mark.parametrize("value", [SECRET, 3])
def test_bridge_logs_no_text_or_comment(caplog: pytest.LogCaptureFixture, value: Value) -> None:
    inhibit = Intervention(tag="d/t", kind=Kind.INHIBITED, by="anna", why=SECRET, since_ns=0)
    route = ActiveRoute(Mock())
    route.desired = DesiredValue(value, 0, 0)
    route.set_outcome("rejected", f"cannot write {value}: d/t is {inhibit.describe()}")
    assert SECRET in route.failure
    assert SECRET not in extra_fields(caplog.records[0])["reason"]
