"""A value that two rules recorded is returned once, whatever its type."""

from __future__ import annotations

import pytest

from gateway.core.point import Point, Value, ValueType
from gateway.core.quality import GOOD
from gateway.core.samples import Sample
from gateway.pipeline.journal.distinct import DuplicateFilter

POINT = Point(device="plc", tag="motor", type=ValueType.STRUCTURE)


def sample(value: Value, *, seq: int, at: int = 5) -> Sample:
    return Sample(
        key=(1, seq, 0),
        point=POINT,
        time_ns=at,
        is_device_time=False,
        received_ns=at,
        monotonic_ns=at,
        value=value,
        quality=GOOD,
        time_quality=GOOD,
    )


@pytest.mark.parametrize(
    ("first", "second"), [(1, 2), ([1, 2], [1, 3]), ({"speed": [1.5]}, {"speed": [2.5]}), ([], {})]
)
def test_duplicate_values_are_dropped_and_different_values_are_kept(first: Value, second: Value) -> None:
    distinct = DuplicateFilter()
    samples = [sample(first, seq=1), sample(first, seq=2), sample(second, seq=3), sample(first, seq=4, at=9)]
    unique = [result for item in samples for result in distinct.filter([item])]
    assert [result.key[1] for result in unique] == [1, 3, 4]
