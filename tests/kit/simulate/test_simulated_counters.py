"""Simulated counters stay within the range of their tag."""

import pytest

from gateway.core.point import Point, ValueType
from gateway.kit.simulate.simulated_values import ValueLimits, generator_for, integer_limits


def values_of_a_day(limits, **bounds):
    point = Point(device="washer", tag="load", type=ValueType.FLOAT, unit="kg", **bounds)
    generate = generator_for(point, limits, seed=0, start_ns=0)
    return [generate(second) for second in range(0, 86_400, 7)]


@pytest.mark.parametrize("limits", [ValueLimits(), integer_limits(32)], ids=["float", "integer"])
@pytest.mark.parametrize(("low", "high"), [(30, 50), (30.5, 49.5), (0, 10_000), (20_000, 20_100)])
def test_counter_stays_within_its_range(limits, low, high):
    values = values_of_a_day(limits, low=low, high=high)
    assert low <= min(values) < max(values) <= high


def test_counter_without_a_range_keeps_increasing():
    values = values_of_a_day(ValueLimits())
    assert values == sorted(set(values))
