"""Tests of the alarm history summary."""

from __future__ import annotations

from typing import Any

import pytest

from gateway.features.alarms.routes.history_routes import summarise_history
from gateway.features.alarms.saving.history import AlarmChange, AlarmLog

MINUTE = 60_000


def onset(minute: float, name: str = "tank/level:high", **fields: Any) -> Any:
    defaults = {"active": True, "priority": 2, "text": "Too full", "value": 91, "unit": "%"}
    return AlarmChange(time_ms=int(minute * MINUTE), name=name, removed_while="", **{**defaults, **fields})


@pytest.mark.parametrize(
    ("minutes", "most"),
    [
        ([], 0),
        ([8, 9, 9.5, 10.5, 11, 12], 6),  # the window spans a multiple of ten minutes
        ([0, 4, 9.9, 10, 14, 19.9], 3),  # alarms exactly ten minutes apart are not in one window
        ([0, 30, 60], 1),
    ],
)
def test_peak_alarm_count_uses_a_sliding_ten_minute_window(minutes: list[float], most: int) -> None:
    assert summarise_history(AlarmLog([*map(onset, minutes)], []), 24, now_ms=0).most_in_ten_minutes == most


def test_summary_sorts_alarms_by_frequency_and_changes_newest_first() -> None:
    changes = [onset(1), onset(2, active=False), onset(3, "pump:silent"), onset(4)]
    summary = summarise_history(AlarmLog(changes, []), 24, now_ms=13 * MINUTE)
    assert summary.last_ten_minutes == 1
    assert [(alarm.name, alarm.count) for alarm in summary.frequent] == [
        ("tank/level:high", 2),
        ("pump:silent", 1),
    ]
    assert summary.count == 3
    assert [change.time_ms // MINUTE for change in summary.changes] == [4, 3, 2, 1]
