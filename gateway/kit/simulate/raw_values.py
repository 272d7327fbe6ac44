"""Simulates the raw values of tags that have a `scale`."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from gateway.core.point import Point, Value, ValueType
from gateway.core.values.raw_conversion import RawConversion
from gateway.core.values.scale import ScaleTable
from gateway.kit.simulate.simulated_values import ValueLimits, generator_for

_RAW_MAX = 1e38  # keeps the limits of a float type finite after scaling


def raw_generator(
    point: Point, limits: ValueLimits, conversion: RawConversion | None, *, seed: int
) -> Callable[[float], Value]:
    """Return a generator of raw values within `limits` that are plausible for `point` once scaled."""
    if conversion is None or (scale := conversion.scale) is None:
        return generator_for(point, limits, seed=seed, start_ns=0)
    first, last = (scale.raw[0], scale.raw[-1]) if isinstance(scale, ScaleTable) else (-_RAW_MAX, _RAW_MAX)
    low, high = sorted(scale.apply(min(max(raw, first), last)) for raw in (limits.low, limits.high))
    scaled = ValueLimits(
        low=low, high=high, is_whole=conversion.type is ValueType.INT, is_float=limits.is_float
    )
    generator = generator_for(point, scaled, seed=seed, start_ns=0)
    to_raw = replace(conversion, invalid=frozenset()).write
    return lambda second: to_raw(generator(second))
