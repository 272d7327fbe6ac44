"""Compact storage for long-lived, rarely read float values, using a quarter of the memory."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

from gateway.core.point import Value

VALUES_MIN: Final = 16  # minimum number of values; the memoryview itself costs as much as ten floats


def compact(values: Sequence[Value]) -> Sequence[Value]:
    """Return the values packed at 8 bytes each instead of 32 if all are floats, otherwise unchanged.

    Consecutive calls with the same values share one result.
    """
    if len(values) < VALUES_MIN or set(map(type, values)) != {float}:
        return values
    floats: Sequence[Any] = values
    return _float_view(array("d", floats).tobytes())


@lru_cache(maxsize=1)
def _float_view(floats: bytes) -> Sequence[float]:
    return memoryview(floats).cast("d")
