"""Evaluates a calculated tag although some inputs may be unknown."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, TypeAlias

from gateway.core.quality import BAD, COMM_LOST, GOOD, Quality, worst
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.flow.conversion.expressions import ValueAndQuality
from gateway.pipeline.translate.expressions.expression_bounds import (
    ANY,
    Bounds,
    BoundsFunction,
    compile_bounds,
)

Known: TypeAlias = ValueAndQuality | None
"""A state, or None if it is unknown."""
UNKNOWN: Final[ValueAndQuality] = (None, BAD | COMM_LOST)  # how an unknown state is published


class Formula:
    """A tag whose result depends only on the values of its inputs at one moment."""

    def __init__(self, point: VirtualPoint) -> None:
        self._point: Final = point
        self._bounds: BoundsFunction | None = None  # compiled when it is first needed

    def result(self, inputs: Sequence[Known]) -> Known:
        """Return the result for the states of the inputs."""
        point, is_complete = self._point, None not in inputs
        values, qualities = zip(*[state or UNKNOWN for state in inputs], strict=True)
        if point.rule is not None:
            rule = point.shown.expression.quality_rule
            if rule and any(state is None and n not in rule.operands for n, state in enumerate(inputs)):
                return None  # `good` must not take an unknown input for a bad one
            value, quality = point.rule.result(values, qualities)
            if quality & BAD:
                return (None, quality) if is_complete else None
            return point.shown.coerce(value, quality)
        quality = GOOD
        for each in set(qualities):
            quality = worst(quality, each)
        if not quality & BAD:
            return point.shown.evaluate(values, quality)
        low, high = self.bounds(
            [bounds_of(state, unless=~0) for state in zip(values, qualities, strict=True)]
        )
        if low == high:
            return point.shown.coerce(low, GOOD)
        return (None, quality) if is_complete else None

    def bounds(self, inputs: Sequence[Bounds]) -> Bounds:
        """Return the lowest and highest result of a tag without a `rule`, before it gets the tag's type."""
        if self._bounds is None:
            expression = self._point.shown.expression
            self._bounds = compile_bounds(expression.tree, expression.names)
        return self._bounds(inputs)


def bounds_of(state: ValueAndQuality, *, unless: Quality) -> Bounds:
    """Return a value as its own bounds, unless its quality has one of some bits."""
    value, quality = state
    is_number = not isinstance(value, float) or math.isfinite(value)
    return (value, value) if is_number and not quality & unless else ANY
