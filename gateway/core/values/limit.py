"""The range of a value, and the quality of values outside it."""

from __future__ import annotations

from types import MappingProxyType
from typing import Final

import msgspec

from gateway.core import quality as q
from gateway.core.point import Value
from gateway.core.quality import Quality

OUT_OF_RANGE_QUALITIES: Final = MappingProxyType(
    {"good": q.GOOD, "uncertain": q.UNCERTAIN | q.OUT_OF_RANGE, "bad": q.BAD | q.OUT_OF_RANGE}
)
"""Maps the `out_of_range` setting to the quality of a value outside the range."""


class Limit(msgspec.Struct, frozen=True):
    """A range. `below` and `above` are the qualities of values outside it."""

    low: float
    high: float
    below: Quality
    above: Quality


def apply_limit(value: Value, quality: Quality, limit: Limit | None) -> tuple[Value, Quality]:
    """Check a value against its range and return the resulting value and quality."""
    if limit is None or not isinstance(value, int | float) or limit.low <= value <= limit.high:
        return value, quality
    beyond = limit.below if value < limit.low else limit.above
    return None if q.is_bad(beyond) else value, q.worst(quality, beyond)
