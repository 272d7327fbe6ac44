"""Two rules that recorded one value tell it once, whatever kind of value it is."""

from __future__ import annotations

import pytest

from gateway.core.point import Point, Value, ValueType
from gateway.core.quality import GOOD
from gateway.core.samples import Sample
from gateway.pipeline.journal.distinct import Distinct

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
def test_the_same_value_is_told_once_and_another_one_too(first: Value, second: Value) -> None:
    distinct = Distinct()
    samples = [sample(first, seq=1), sample(first, seq=2), sample(second, seq=3), sample(first, seq=4, at=9)]
    told = [one for item in samples for one in distinct.take([item])]
    assert [one.key[1] for one in told] == [1, 3, 4]
