"""Plausible values for the tags of a simulated device that sends messages."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.core.point import Point, Value, ValueType
from gateway.kit.simulate.simulated_values import ValueLimits, ValueShape, generator_for, integer_limits

_LIMITS: Final = {
    ValueType.BOOL: ValueLimits(shape=ValueShape.SWITCH),
    ValueType.STRING: ValueLimits(shape=ValueShape.TEXT, characters=40),
    ValueType.INT: integer_limits(32),
}


class SimulatedFields:
    """The generators of one device's tags."""

    def __init__(self, points: Iterable[Point], *, seed: int = 0) -> None:
        self._generators: Final = [
            (point, generator_for(point, _LIMITS.get(point.type, ValueLimits()), seed=seed, start_ns=0))
            for point in points
        ]

    def values(self, second: float) -> dict[str, Value]:
        """Return the value of each tag at a time since the start."""
        return {
            point.tag: {"value": generate(second)} if point.type is ValueType.STRUCTURE else generate(second)
            for point, generate in self._generators
        }
