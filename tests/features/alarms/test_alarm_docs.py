"""The examples in docs/operate/alarms.md are valid, and messages and lists match the documented output."""

from __future__ import annotations

import json
import re
from pathlib import Path

import msgspec
import pytest

from gateway.config.load import check
from gateway.core.alarms import AlarmPriority, AlarmState
from gateway.features.alarms.cli import format_alarms
from gateway.features.alarms.payloads import AlarmList, alarm_view
from gateway.features.alarms.plan import AlarmPlan
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.features.alarms.alarm_rig import BASE_CONFIG, DEVICES, blocks

ONSET_NS = 1_777_619_451_317_000_000
HIGH = AlarmState(
    source="tank/level",
    condition="high",
    text="Feed tank above 90 %",
    is_active=True,
    is_acknowledged=False,
    is_confirmed=False,
    value=91,
    unit="%",
    limit=90.0,
    onset_ns=ONSET_NS,
    changed_ns=ONSET_NS,
    sequence=1_777_619_451_317,
)


@pytest.mark.parametrize("text", blocks("yaml"))
def test_every_yaml_example_is_valid(text: str, tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(BASE_CONFIG + text + ("" if "devices:" in text else DEVICES))
    for name in re.findall(r"credential:(\w+)", text):
        (tmp_path / "credentials").mkdir(exist_ok=True)
        (tmp_path / "credentials" / name).write_text("secret")
        (tmp_path / "credentials" / name).chmod(0o600)
    report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())
    assert report.site is not None
    assert compile_site(report.site).plan(AlarmPlan) is not None


def test_message_matches_the_documented_json() -> None:
    [text] = blocks("json")
    assert json.loads(text) == to_json(HIGH)


def to_json(state: AlarmState) -> object:
    return msgspec.json.decode(msgspec.json.encode(alarm_view(state)))


def test_alarm_list_matches_the_documented_output() -> None:
    urgent = msgspec.structs.replace(
        HIGH,
        condition="high_high",
        priority=AlarmPriority.URGENT,
        text="Feed tank above 95 %",
        value=96,
        onset_ns=ONSET_NS + 73_201_000_000,
    )
    seen = msgspec.structs.replace(HIGH, is_acknowledged=True, comment="valve V3 is open", comment_by="anna")
    [text] = blocks("console")
    assert text.splitlines()[1:] == list(
        format_alarms(AlarmList(alarms=(alarm_view(urgent), alarm_view(seen))))
    )
