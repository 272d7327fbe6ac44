"""What people read of the past of alarms."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from gateway.features.alarms.history_routes import summed_up

MINUTE = 60_000


def onset(minute: float, name: str = "tank/level:high", **fields: Any) -> Any:
    known = {"active": True, "priority": 2, "text": "Too full", "value": 91, "unit": "%"}
    return SimpleNamespace(time_ms=int(minute * MINUTE), name=name, **{**known, **fields})


@pytest.mark.parametrize(
    ("minutes", "most"),
    [
        ([], 0),
        ([8, 9, 9.5, 10.5, 11, 12], 6),  # on both sides of a round time
        ([0, 4, 9.9, 10, 14, 19.9], 3),  # what is ten minutes apart is not within them
        ([0, 30, 60], 1),
    ],
)
def test_the_most_alarms_are_counted_in_any_ten_minutes(minutes: list[float], most: int) -> None:
    assert summed_up(map(onset, minutes), 24, now_ms=0).most_in_ten_minutes == most


def test_the_most_frequent_come_first_and_the_newest_changes_too() -> None:
    changes = [onset(1), onset(2, active=False), onset(3, "pump:silent"), onset(4)]
    found = summed_up(changes, 24, now_ms=13 * MINUTE)
    assert found.last_ten_minutes == 1
    assert [(one.name, one.count) for one in found.frequent] == [("tank/level:high", 2), ("pump:silent", 1)]
    assert found.count == 3
    assert [one.time_ms // MINUTE for one in found.changes] == [4, 3, 2, 1]
